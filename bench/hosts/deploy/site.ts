/** The site that every method deploys to: its hosts, and one more machine with HAProxy and the operator's tools. */
import { copyFileSync, cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parse, stringify } from 'yaml';
import { type Fleet, startFleet } from '../../../test/hosts/support/fleet.ts';
import type { Host, Ran } from '../../../test/hosts/support/host.ts';
import { withSsh } from '../../../test/hosts/support/laptop.ts';
import { installSshKey } from '../hosts.ts';
import type { App } from './apps.ts';

export interface Site {
  fleet: Fleet;
  hosts: Host[];
  desk: Host;
}

/** The files that each method's user maintains. The desk has a copy in /root/ways. */
export const ways = fileURLToPath(new URL('ways', import.meta.url));
/** The soak of all these files. */
export const soakMs = 2_000;
/** The application's directory on the desk. */
export const sourceOf = ({ name }: App): string => `/root/${name}`;

export interface SiteOptions {
  hostCount: number;
  /** This many of the first hosts are for other methods, and get only Node.js. Default 0. */
  bareCount?: number;
  /** Debian packages besides ssh, git and HAProxy. */
  also: string[];
  /** As in `FleetOptions`. */
  plainDisk?: boolean;
}

/** @param packages directory with `this.deb` */
export async function startSite(packages: string, options: SiteOptions): Promise<Site> {
  const { hostCount, bareCount = 0, also, plainDisk } = options;
  const fleet = await startFleet(hostCount + 1, { packages, plainDisk, also: [...withSsh, ...also] });
  const [hosts, desk] = [fleet.hosts.slice(0, hostCount), fleet.hosts[hostCount] as Host];
  const names = fleet.hosts.map(({ address, name }) => `${address} ${name}\n`).join('');
  try {
    await Promise.all(
      fleet.hosts.map(async (host, at) => {
        writeFileSync(join(host.root, 'etc/hosts'), `127.0.0.1 localhost\n${names}`);
        await host.ok(['systemctl', 'stop', 'haproxy']);
        if (at < bareCount) return;
        await host.ok(['dpkg', '--install', '--force-unsafe-io', '/packages/this.deb'], { timeoutMs: 600_000 });
      }),
    );
    // All methods run the applications with the same Node.js.
    const node = join(desk.root, 'usr/lib/claudecluster/node');
    for (const { root } of fleet.hosts) copyFileSync(node, join(root, 'usr/local/bin/node'));
    await installSshKey(desk, hosts);
    cpSync(ways, join(desk.root, 'root/ways'), { recursive: true });
    return { fleet, hosts, desk };
  } catch (thrown) {
    await fleet.stop();
    throw thrown;
  }
}

/** Divides the hosts among methods that take turns, so that none pays for the processes of another. */
export const splitSite = (site: Site, hostsEach: number): Site[] =>
  Array.from({ length: site.hosts.length / hostsEach }, (_, at) => ({
    ...site,
    hosts: site.hosts.slice(at * hostsEach, (at + 1) * hostsEach),
  }));

/** Puts this version into the application's directory. The first call creates that. */
export async function writeVersion({ desk }: Site, app: App, version: number): Promise<void> {
  const dir = join(desk.root, sourceOf(app));
  if (!existsSync(dir)) {
    mkdirSync(dir);
    await app.create(dir);
    const { name, run, ready, drain, domain } = app;
    const manifest = parse(readFileSync(join(ways, 'claudecluster.yaml'), 'utf8')) as object;
    const times = { ready: `${ready}s`, drain: `${drain}s`, settle: `${drain}s` };
    const served = domain && { domain, port: undefined };
    const fields = app.manifest?.(dir) ?? { ...manifest, run, ...times, ...served };
    writeFileSync(join(dir, 'claudecluster.yaml'), stringify({ ...fields, name, soak: `${soakMs / 1_000}s` }));
  }
  await app.change(dir, version);
}

/** The unit of the operator's command. It can be killed with all its children, as when a CI runner dies. */
export const commandUnit = 'command@operator.service';

export function runCommand({ desk }: Site, argv: string[]): Promise<Ran> {
  const flags = [`--unit=${commandUnit}`, '--collect', '--pipe', '--quiet', '--uid=root', '--setenv=LANG=C.UTF-8'];
  return desk.run(['systemd-run', ...flags, ...argv], { timeoutMs: 900_000 });
}

export const askHaproxy = ({ desk }: Site, command: string): Promise<string> =>
  desk.ok(['socat', '-t', '10', '-', '/run/haproxy/admin.sock'], { input: `${command}\n` });

/** The arguments with which curl reaches the application on this host. */
const curlTarget = ({ name }: Host, domain?: string): string[] =>
  domain ? ['--insecure', '--connect-to', `::${name}:`, `https://${domain}/`] : [`http://${name}:3000/`];

/** Asks the application, never the method. A page has the version in `<main>`. Returns null if it does not answer. */
export async function versionOn({ desk }: Site, host: Host, domain?: string): Promise<number | null> {
  const { code, stdout } = await desk.run(['curl', '-fs', '--max-time', '5', ...curlTarget(host, domain)]);
  return code === 0 ? Number(/(?:^|<main>)\S+ (\d+)/.exec(stdout)?.[1]) : null;
}
