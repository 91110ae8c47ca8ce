/** Nomad with `raw_exec` on three hosts, behind Debian's nginx. Its binary only ever runs on the site's machines. */
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Host } from '../../../test/hosts/support/host.ts';
import { hostTree } from '../../../test/hosts/support/tree.ts';
import { condaProgram } from '../../../test/support/conda.ts';
import { waitFor } from '../../../test/support/wait.ts';
import { createCertificate, readCertificate } from './certificate.ts';
import { type DeployMethod, filesOf } from './methods.ts';
import { type Site, sourceOf, ways } from './site.ts';

const version = '1.11.3';
const state = '/var/lib/shop';

/** As root, the agent would need to write to the cgroup controllers, which a test host may have read-only. */
async function startAgent(host: Host, hosts: Host[]): Promise<void> {
  copyFileSync(join(ways, 'nomad/agent.hcl'), join(host.root, 'etc/nomad.hcl'));
  const addresses = [`-bind=${host.address}`, ...hosts.map(({ address }) => `-retry-join=${address}`)];
  const agent = ['nomad', 'agent', '-config=/etc/nomad.hcl', '-retry-interval=1s', ...addresses];
  const properties = ['User=nomad', 'StateDirectory=nomad nginx shop', 'AmbientCapabilities=CAP_NET_BIND_SERVICE'];
  await host.ok(['systemd-sysusers', '--inline', 'u nomad']);
  await host.ok(['systemd-run', '--unit=nomad', ...properties.map((one) => `--property=${one}`), ...agent]);
}

/** The site's hosts become Nomad's cluster. */
export function nomadOn(site: Site): DeployMethod {
  const { hosts, desk } = site;
  const ask = (...words: string[]): Promise<string> =>
    desk.ok(['env', `NOMAD_ADDR=http://${hosts[0]?.name}:4646`, 'nomad', ...words]);
  const areReady = async (): Promise<boolean> => {
    const nodes = JSON.parse(await ask('node', 'status', '-json')) as { Status: string }[];
    return nodes.filter(({ Status }) => Status === 'ready').length === hosts.length;
  };
  return {
    name: 'Nomad and nginx',
    files: filesOf('nomad/agent.hcl', 'nomad/shop.nomad.hcl', 'nomad/proxy.nomad.hcl', 'nomad/deploy.sh'),
    store: '/srv/shop',
    async prepare() {
      const program = condaProgram('nomad', version);
      const nginx = join(await hostTree(['nginx']), 'usr/sbin/nginx');
      for (const { root } of [...hosts, desk]) copyFileSync(program, join(root, 'usr/local/bin/nomad'));
      for (const host of hosts) {
        copyFileSync(nginx, join(host.root, 'usr/sbin/nginx'));
        await startAgent(host, hosts);
      }
      await waitFor("Nomad's nodes to be ready", areReady, { timeoutMs: 120_000, everyMs: 1_000 });
    },
    async add(_, app) {
      await createCertificate(site, app);
      for (const host of hosts) {
        await host.ok(['chown', '-R', 'nomad', '/etc/site']);
        await host.ok(['mkdir', '-p', '/srv/shop/releases']);
      }
      await ask('job', 'run', '/root/ways/nomad/proxy.nomad.hcl');
    },
    async remove() {
      for (const job of ['shop', 'proxy']) await ask('job', 'stop', '-purge', '-detach', job);
      await Promise.all(hosts.map((host) => host.ok(['rm', '-rf', '/srv/shop'])));
    },
    deploy(app) {
      const names = hosts.map(({ name }) => name).join(' ');
      const variables = [`NAMES=${names}`, `RUN=${app.run.replace('$STATE_DIRECTORY', state)}`, `READY=${app.ready}`];
      return ['env', ...variables, 'bash', '/root/ways/nomad/deploy.sh', sourceOf(app)];
    },
    exportCa: async () => readCertificate(site),
  };
}
