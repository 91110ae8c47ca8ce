# nginx serves the domain on every host, and follows Nomad's own service discovery.
job "proxy" {
  type = "system"

  group "nginx" {
    task "nginx" {
      driver = "raw_exec"

      config {
        command = "/usr/sbin/nginx"
        args    = ["-c", "${NOMAD_TASK_DIR}/nginx.conf", "-e", "stderr"]
      }

      template {
        destination   = "local/nginx.conf"
        change_mode   = "signal"
        change_signal = "SIGHUP"
        # By default, a change takes several seconds to reach nginx.
        splay = "0s"
        wait {
          min = "50ms"
          max = "200ms"
        }

        data = <<-EOF
          daemon off;
          pid /var/lib/nginx/nginx.pid;
          events {}
          http {
            access_log off;
            upstream shop {
              {{ range nomadService "live.shop" }}
              server {{ .Address }}:{{ .Port }} max_fails=0;
              {{ else }}
              server 127.0.0.1:1 down;
              {{ end }}
            }
            server {
              listen 443 ssl;
              ssl_certificate /etc/site/cert.pem;
              ssl_certificate_key /etc/site/key.pem;
              location / { proxy_pass http://shop; }
            }
          }
        EOF
      }
    }
  }
}
