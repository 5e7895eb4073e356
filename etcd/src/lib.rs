//! etcd's v3 API in front of a Conclave cluster.
