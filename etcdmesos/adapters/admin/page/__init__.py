"""The dashboard's HTML, CSS and JavaScript.  They are served as they are, with no build step.

`etcdmesos.adapters.admin.routes` fills in `index.html`.  The `uplot.*` files are unchanged copies
from the npm package uplot; docs/internals/dependencies.md says how to upgrade them.
"""
