"""The data of former members that is kept, as it may have writes that the cluster lacks."""
