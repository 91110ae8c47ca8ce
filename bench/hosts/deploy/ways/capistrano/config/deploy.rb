# READY and DRAIN are seconds. With DRAIN=0 there is no load balancer.
set :application, 'shop'
set :repo_url, 'git://host4/shop.git'
set :branch, 'main'
set :deploy_to, '/srv/shop'
HEALTHY = 'curl -fs --max-time 5 http://127.0.0.1:3000/healthz'

def rotation(name, state)
  run_locally { execute "echo 'set server shop/#{name} state #{state}' | socat - /run/haproxy/admin.sock" } if ENV['DRAIN'] != '0'
end

def switch_to(path)
  rotation host.hostname, :drain
  sleep ENV['DRAIN'].to_i
  execute "ln -sfn #{path} #{current_path} && systemctl restart shop"
  execute "timeout #{ENV['READY']} sh -c 'until #{HEALTHY}; do sleep 0.2; done'"
  rotation host.hostname, :ready
end

# Capistrano switches all hosts at once. Drain, switch, check and soak each instead. A failed host rolls back.
Rake::Task['deploy:symlink:release'].clear_actions
task 'deploy:symlink:release' do
  on roles(:app), in: :sequence, wait: 0 do
    previous = capture(:readlink, '-m', current_path)
    switch_to release_path
    2.times { sleep 1 and execute HEALTHY }
  rescue SSHKit::Command::Failed
    switch_to previous
    raise
  end
end
