role :app, %w[root@host1 root@host2 root@host3]
