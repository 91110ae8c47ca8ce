variable "release" { type = string }
variable "run" { type = string }
variable "ready" { type = string }

job "shop" {
  # One canary proves the release, and then the other instances are replaced together.
  update {
    canary            = 1
    auto_promote      = true
    auto_revert       = true
    max_parallel      = 3
    min_healthy_time  = "2s"
    healthy_deadline  = var.ready
    progress_deadline = "0"
  }

  group "web" {
    count = 3
    # The proxies get this time to drop an instance before it stops.
    shutdown_delay = "1s"

    spread {
      attribute = "${node.unique.id}"
    }

    network {
      port "http" {}
    }

    restart {
      delay = "1s"
    }

    service {
      provider    = "nomad"
      name        = "shop"
      port        = "http"
      tags        = ["live"]
      canary_tags = ["canary"]

      # Nomad allows no shorter interval.
      check {
        type     = "http"
        path     = "/healthz"
        interval = "1s"
        timeout  = "5s"
      }
    }

    task "web" {
      driver = "raw_exec"

      config {
        command  = "/usr/bin/env"
        args     = split(" ", var.run)
        work_dir = var.release
      }

      env {
        PORT = "${NOMAD_PORT_http}"
      }
    }
  }
}
