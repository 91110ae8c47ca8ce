/** Measures the client behind a firewall that leaves only ssh open, as most single servers have it. */
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Host } from '../../../test/hosts/support/host.ts';
import { nowMs } from '../../../test/support/wait.ts';
import { median } from '../../harness.ts';
import { measure, type Run } from './costs.ts';
import { sourceOf, writeVersion } from './site.ts';

/** Medians, s. */
export interface SshCosts {
  /** It shares one connection among its calls, as the script does. */
  change: number;
  /** Each of these two logs in. */
  status: number;
  bareLogin: number;
}

const apiPort = 7420;
const statusRuns = 11;

/** @param deployed the version that the server has */
export async function measureThroughSsh(run: Run, deployed: number): Promise<SshCosts> {
  const { site, app } = run;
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
  const [changes, statuses, logins]: [number[], number[], number[]] = [[], [], []];
  for (let version = deployed + 1; version <= deployed + run.runs; version += 1) {
    await writeVersion(site, app, version);
    changes.push((await measure(run, 'through ssh', [...shared, 'deploy', sourceOf(app), '--yes'], version)).seconds);
  }
  while (statuses.length < statusRuns) {
    statuses.push(await seconds([...plain, 'status']));
    logins.push(await seconds(['ssh', host.name, 'true']));
  }
  await host.ok(['nft', 'delete table inet closed']);
  return { change: median(changes), status: median(statuses), bareLogin: median(logins) };
}
