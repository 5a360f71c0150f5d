"""A small valid chart, which tests load, draw, or break in one place."""

LAMP_CHART = """
name: lamp
about: A lamp.
initial: dark
invariants: [It never burns.]
states:
  dark: No light.
  bright: Light.
  broken: For good.
final: [broken]
events:
  pressed: The button was pressed.
  struck: A hammer came down.
  asked: A visitor asked.
transitions:
  - {trigger: pressed, source: dark, dest: bright, conditions: has_power, before: count, why: lit}
  - {trigger: pressed, source: dark, before: count, why: no power}
  - {trigger: pressed, source: bright, dest: dark, why: a switch has two ways}
  - {trigger: struck, source: [dark, bright], dest: broken, why: glass}
automatic:
  - {source: [dark, bright], dest: broken, conditions: [has_power, worn], why: all ends}
reconcile:
  - {source: bright, actions: draw_power, why: light needs it}
ignored:
  - {trigger: [asked], source: '*', why: lamps do not talk}
impossible:
  - {trigger: [pressed, struck], source: broken, why: it is gone}
"""
