/** Measures the client behind a firewall that leaves only ssh open, as most single servers have it. */
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Host } from '../../../test/hosts/support/host.ts';
import { nowMs } from '../../../test/support/wait.ts';
import { median } from '../../harness.ts';
import { claudecluster, type DeployMethod } from './methods.ts';
import { type Site, sourceOf } from './site.ts';

interface ThroughSsh {
  /** It shares one connection among its calls, as the script does. */
  method: DeployMethod;
  /** Returns medians, s. Both commands log in each time. */
  measureStatus(): Promise<{ status: number; bareLogin: number }>;
}

const apiPort = 7420;
const statusRuns = 11;

/** Runs `work` while the server drops the desk's connections to its API. */
export async function behindFirewall<T>(site: Site, work: (client: ThroughSsh) => Promise<T>): Promise<T> {
  const [{ desk }, host] = [site, site.hosts[0] as Host];
  const home = join(desk.root, 'root');
  const sharing = 'ControlMaster auto\nControlPath ~/.ssh/%C\nControlPersist 60';
  appendFileSync(join(home, '.ssh/config'), `Host shared\nHostName ${host.name}\n${sharing}\n`);
  const clientThrough = (destination: string): string[] => {
    const text = `${readFileSync(join(home, 'ann.yaml'), 'utf8')}ssh: { "${host.address}:${apiPort}": ${destination} }\n`;
    writeFileSync(join(home, `${destination}.yaml`), text, { mode: 0o600 });
    return ['claudecluster', '--config', `/root/${destination}.yaml`];
  };
  const [shared, plain] = [clientThrough('shared'), clientThrough(host.name)];
  const seconds = async (argv: string[]): Promise<number> => {
    const beganMs = nowMs();
    await desk.ok(['env', 'HOME=/root', ...argv]);
    return (nowMs() - beganMs) / 1_000;
  };
  const rule = `ip saddr ${desk.address} tcp dport ${apiPort} drop`;
  await host.ok(['nft', `add table inet closed { chain in { type filter hook input priority 0; ${rule}; }; }`]);
  const result = await work({
    method: { ...claudecluster, deploy: (app) => [...shared, 'deploy', sourceOf(app), '--yes'] },
    async measureStatus() {
      const statuses: number[] = [];
      const logins: number[] = [];
      while (statuses.length < statusRuns) {
        statuses.push(await seconds([...plain, 'status']));
        logins.push(await seconds(['ssh', host.name, 'true']));
      }
      return { status: median(statuses), bareLogin: median(logins) };
    },
  });
  await host.ok(['nft', 'delete table inet closed']);
  return result;
}
