"""End-to-end tests that run the built executables with real etcd, as users do."""
