/** Units that exist before claudecluster manages them, and the commands that adopt and deploy them. */
import { appendFileSync, copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { stringify } from 'yaml';
import { waitFor } from '../../support/wait.ts';
import { property } from './cluster.ts';
import type { Host } from './host.ts';
import { answerOf, deploy, listServices, type Result } from './services.ts';

export interface Unit {
  name: string;
  port: number;
  /** The code directory of a handwritten unit, or the program of a packaged one. */
  code: string;
  /** Of a handwritten unit: the argument of adopted-server.pl, and more lines of [Service]. */
  kind?: 'simple' | 'forking' | 'notify' | 'socket';
  settings?: string[];
  asRoot?: true;
}

const server = readFileSync(new URL('adopted-server.pl', import.meta.url), 'utf8');

export function writeFiles(host: Host, dir: string, files: Record<string, string>): void {
  for (const [name, text] of Object.entries(files)) {
    const path = join(host.root, dir, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text, { mode: text.startsWith('#!') ? 0o755 : 0o644 });
  }
}

export const unitText = (settings: string[]): string =>
  `[Service]\n${settings.join('\n')}\n[Install]\nWantedBy=multi-user.target\n`;

/** Installs and starts a handwritten unit of the user www-data, with the version 'host'. */
export async function installUnit(host: Host, unit: Unit): Promise<void> {
  const { name, port, code, kind, settings = [] } = unit;
  const data = {
    '.env': `PORT=${port}\nCOLOUR=red\n`,
    'uploads/first': 'uploaded',
    'log/server.log': '',
    'var/state': '',
  };
  writeFiles(host, code, { 'server.pl': server, VERSION: 'host', 'lib/Old.pm': '1;', ...data });
  await host.ok(['chown', '-R', 'www-data:', code]);
  const common = [
    'User=www-data',
    `WorkingDirectory=${code}`,
    `EnvironmentFile=${code}/.env`,
    `ExecStart=/usr/bin/perl server.pl ${kind}`,
  ];
  const socket = `[Socket]\nListenStream=127.0.0.1:${port}\n[Install]\nWantedBy=sockets.target\n`;
  writeFiles(host, '/etc/systemd/system', {
    [`${name}.service`]: unitText([...common, ...settings]),
    ...(kind === 'socket' && { [`${name}.socket`]: socket }),
  });
  await host.ok(['systemctl', 'enable', '--now', kind === 'socket' ? `${name}.socket` : name]);
  await waitForVersion(host, unit, 'host');
}

/** Runs `claudecluster services …`, and returns its exit code with all of its output. */
export async function services(host: Host, ...words: string[]): Promise<{ code: number; text: string }> {
  const { code, stdout, stderr } = await host.run(['claudecluster', 'services', ...words]);
  return { code, text: stdout + stderr };
}

/** The version 'crash' exits at once. Another version of a packaged program has its name appended. */
export function deployVersion(
  host: Host,
  { name, port, code, kind }: Unit,
  version: string,
  fields = {},
): Promise<Result> {
  const dir = `/root/${name}-${version}`;
  const manifest = { name, unit: `${name}.service`, port, soak: '1s', ...(kind && { health: '/' }), ...fields };
  writeFiles(host, dir, {
    'claudecluster.yaml': stringify(manifest),
    ...(kind && { 'server.pl': server, VERSION: version }),
  });
  if (kind === undefined) {
    const program = join(host.root, dir, basename(code));
    copyFileSync(join(host.root, version === 'crash' ? '/usr/bin/false' : code), program);
    appendFileSync(program, `@${version}`);
  }
  return deploy(host, { name, version, dir });
}

/** Asks the running process itself. */
export async function versionOf(host: Host, { name, port, kind }: Unit): Promise<string> {
  if (kind !== undefined) return answerOf(host, port);
  const { code, stdout } = await host.run(['tail', '-c', '12', `/proc/${await property(host, name, 'MainPID')}/exe`]);
  return code === 0 ? (/@(\w+)$/.exec(stdout)?.[1] ?? 'host') : '';
}

export async function waitForVersion(host: Host, unit: Unit, version: string): Promise<void> {
  const runs = async (): Promise<boolean> => (await versionOf(host, unit)) === version;
  await waitFor(`${unit.name} to run ${version}`, runs, { timeoutMs: 60_000, everyMs: 300 });
}

/** Waits until the cluster has these warnings, by service. With /^$/, the service must also be healthy. */
export async function waitForWarnings(host: Host, wanted: Record<string, RegExp>): Promise<void> {
  const shown = async (): Promise<true> => {
    const all = await listServices(host);
    for (const [name, pattern] of Object.entries(wanted)) {
      const node = all.find((one) => one.name === name)?.nodes[0];
      const text = node?.adopted?.bypassed ?? (node?.state === 'healthy' ? '' : 'not healthy');
      if (!pattern.test(text)) throw new Error(`${name}: ${JSON.stringify(node)}`);
    }
    return true;
  };
  await waitFor('the warnings about adopted units', shown, { timeoutMs: 120_000, everyMs: 3_000 });
}

export const invocationOf = (host: Host, { name }: Pick<Unit, 'name'>): Promise<string> =>
  property(host, name, 'InvocationID');

/** Lists the host's configuration, programs and applications: kind, mode, owner, and size or content. */
export async function snapshot(host: Host): Promise<Set<string>> {
  const script = `
    find /etc /usr /srv /opt /home /var/lib/claudecluster/services -path /usr/lib/claudecluster -prune \
      -o -type d -printf '%p %M %u:%g\\n' -o -printf '%p %M %u:%g %s %l\\n'
    find /var/lib -maxdepth 1
    find /etc /srv /home -type f -exec md5sum {} + | awk '{ print $2, $1 }'`;
  return new Set((await host.ok(['sh', '-ec', script])).split('\n').filter((line) => !line.includes('/server.pid ')));
}

/** The paths that differ from a snapshot, sorted. */
export async function changedSince(host: Host, before: Set<string>): Promise<string[]> {
  const after = await snapshot(host);
  const lines = [...before, ...after].filter((line) => before.has(line) !== after.has(line));
  return [...new Set(lines.map((line) => line.split(' ')[0] ?? ''))].sort();
}

/** What a deployed version changes in the directory of a handwritten unit. */
export const deployedPaths = ({ code }: Unit): string[] =>
  ['VERSION', 'claudecluster.yaml', 'lib', 'lib/Old.pm'].map((path) => join(code, path));
