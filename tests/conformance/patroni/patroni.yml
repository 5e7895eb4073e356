# patroni_test.go fills in the variables, and appends the lines of the manual.
scope: ships
name: $NAME
restapi:
  listen: $API_ADDRESS
  connect_address: $API_ADDRESS
  authentication: { username: patroni, password: $PASSWORD }
watchdog: { mode: "off" }
bootstrap:
  initdb: [no-sync, data-checksums, locale: C]
  dcs:
    # Patroni accepts no shorter lease.
    ttl: 20
    loop_wait: 2
    retry_timeout: 9
    postgresql: { use_pg_rewind: true }
postgresql:
  listen: $ADDRESS
  connect_address: $ADDRESS
  bin_dir: $PROGRAMS
  data_dir: $DIRECTORY/data
  pgpass: $DIRECTORY/pgpass
  authentication:
    superuser: { username: postgres, password: $PASSWORD }
    replication: { username: replicator, password: $PASSWORD }
  pg_hba: [host all all 127.0.0.0/8 md5, host replication all 127.0.0.0/8 md5]
  basebackup: [no-sync, checkpoint: fast]
  parameters:
    fsync: "off"
    # A killed server then leaves nothing outside its directory.
    unix_socket_directories: ""
    dynamic_shared_memory_type: mmap
