set :application, 'shop'
set :repo_url, 'git://host4/shop'
set :branch, 'main'
set :deploy_to, '/srv/shop'

def rotation(name, state)
  run_locally { execute "echo 'set server shop/#{name} state #{state}' | socat - /run/haproxy/admin.sock" }
end

def check_health(*flags)
  execute :curl, '-fs --max-time 5', *flags, 'http://127.0.0.1:3000/healthz'
end

def switch_to(path)
  rotation host.hostname, :drain
  sleep 3
  execute "ln -sfn #{path} #{current_path} && systemctl restart shop"
  check_health '--retry 10 --retry-delay 1 --retry-all-errors'
  rotation host.hostname, :ready
end

# Capistrano switches all hosts at once. Drain, switch, check and soak each instead. A failed host rolls back.
Rake::Task['deploy:symlink:release'].clear_actions
task 'deploy:symlink:release' do
  on roles(:app), in: :sequence, wait: 0 do
    previous = capture(:readlink, current_path)
    switch_to release_path
    3.times { sleep 1 and check_health }
  rescue SSHKit::Command::Failed
    switch_to previous
    raise
  end
end
