/** Runs the files of contrib/load-balancers on a host. Only addresses, ports and the service's name change. */
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { repoRoot } from '../../support/cli.ts';
import type { Host } from './host.ts';

export const readinessPort = 7426;
/** The line of defaults.yaml that the files expect. */
export const readinessSetting = `services: { listen: "0.0.0.0:${readinessPort}" }\n`;

export interface Balancer {
  file: string;
  /** The port for clients. */
  port: number;
  service: { name: string; port: number };
}

export async function startBalancer(host: Host, { file, port, service }: Balancer): Promise<void> {
  const text = readFileSync(join(repoRoot, 'contrib/load-balancers', file), 'utf8')
    .replaceAll('10.0.0.', '10.77.0.')
    .replace(/\b80\b/, String(port))
    .replaceAll(':3000', `:${service.port}`)
    .replaceAll('shop', service.name);
  const install = (path: string): void => writeFileSync(join(host.root, path), text);
  if (file.startsWith('haproxy')) {
    // Each file is a whole configuration, so it needs its own process.
    install(`/etc/haproxy/${file}`);
    const argv = ['haproxy', '-Ws', '-f', `/etc/haproxy/${file}`];
    await host.ok(['systemd-run', `--unit=haproxy-${port}`, '--service-type=notify', ...argv]);
  } else if (file.startsWith('nginx')) {
    install(`/etc/nginx/sites-enabled/${file}`);
    // As nginx.conf advises: Debian's limit lasts for a restart of only 20 s under this traffic.
    const raise = 's/worker_connections .*/worker_connections 4096;/; s/^events/worker_rlimit_nofile 4096; &/';
    await host.ok(['sed', '-i', raise, '/etc/nginx/nginx.conf']);
    await host.ok(['systemctl', 'restart', 'nginx']);
  } else {
    install('/etc/caddy/Caddyfile');
    // Caddy resolves localhost, and the minimal tree has no such entry.
    appendFileSync(join(host.root, 'etc/hosts'), '127.0.0.1 localhost\n');
    await host.ok(['systemctl', 'restart', 'caddy']);
  }
}
