# bin/start adds the member's name, addresses and directories. The passwords are secrets.
scope: postgres

restapi:
  listen: "*:8008"

postgresql:
  listen: "*:5432"
  pgpass: /tmp/pgpass
  parameters:
    unix_socket_directories: /tmp
  pg_hba:
    - host all all samenet scram-sha-256
    - host replication replicator samenet scram-sha-256

# Patroni reads this section once, for a new database. Change `dcs` later with `patronictl edit-config`.
bootstrap:
  initdb: [data-checksums, encoding: UTF8]
  dcs:
    # A write is acknowledged when a replica has it, and only that replica can become the primary.
    synchronous_mode: true
    ttl: 20
    loop_wait: 2
    retry_timeout: 8
    postgresql:
      use_pg_rewind: true
