"""The contents and lifetimes of certificates, and PEM parsing.  An adapter does the signing."""
