# Each of the three hosts is a server and a client. Its unit passes the addresses.
data_dir = "/var/lib/nomad/data"

# The agent contacts only the other two: no update check, no cloud's metadata service, and no Consul.
disable_update_check = true

server {
  enabled          = true
  bootstrap_expect = 3
}

client {
  enabled                  = true
  network_interface        = "eth0"
  preferred_address_family = "ipv4"
  options = {
    "fingerprint.allowlist" = "arch,cgroup,cpu,host,memory,network,nomad,signal,storage"
    "driver.allowlist"      = "raw_exec"
  }
}

consul {
  # The agent asks Consul for its version whatever the other settings say.
  address          = "unix:///run/no-consul.sock"
  auto_advertise   = false
  server_auto_join = false
  client_auto_join = false
}

plugin "docker" {
  config {
    # The plugin looks for leftover containers although its driver is not allowed.
    endpoint = "unix:///run/no-docker.sock"
  }
}

plugin "raw_exec" {
  config {
    enabled = true
  }
}
