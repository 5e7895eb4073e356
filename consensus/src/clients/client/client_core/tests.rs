//! A core against scripted replicas.
