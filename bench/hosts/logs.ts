/** `npm run bench:hosts -- --logs` measures what the search for denied writes costs an idle and a chatty service. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { startFleet } from '../../test/hosts/support/fleet.ts';
import type { Host } from '../../test/hosts/support/host.ts';
import { repoRoot } from '../../test/support/cli.ts';
import { waitFor } from '../../test/support/wait.ts';
import { type Comparison, measuredOn, packageInto } from './comparison.ts';
import { writeInto } from './table.ts';

const help = `Usage: npm run bench:hosts -- --logs [--seconds N] [--write]

  --seconds N   the length of each of the five measurements (default 60)
  --write       put the table into docs/internals/figures.md

The host runs Debian 13, unless HOSTS_DEBIAN=12.
Exit codes: 0 measured · 1 measurement failed · 2 usage
`;

/** A request for /chatty starts 1,000 lines a second. After /signs, ten of them have the words of a denied write. */
const server = `let mode = '/idle';
setInterval(() => {
  if (mode === '/idle') return;
  for (let n = 0; n < 100; n++)
    console.log(mode === '/signs' && n === 0 ? 'ERROR: permission denied for table orders'
      : '203.0.113.9 - - [' + new Date().toISOString() + '] "GET /products/' + n + ' HTTP/1.1" 200 5120 "-" "Mozilla/5.0"');
}, 100);
require('node:http').createServer(({ url }, reply) => {
  if (url !== '/') mode = url;
  reply.end();
}).listen(process.env.PORT);`;

const socket = 'claudecluster-log-signs.socket';
const follower = 'claudecluster-log-signs@*.service';

const columns = {
  'the daemon': ['claudecluster.service'],
  'the search': [follower, 'claudecluster-logs.service'],
  'journald, which stores the lines': ['systemd-journald.service'],
};

/** The case with signs comes last, because the log reader outlasts it. */
const cases = [
  { name: 'idle, without the search', mode: '/idle', isOn: false },
  { name: '1,000 lines a second, without the search', mode: '/chatty', isOn: false },
  { name: 'idle', mode: '/idle', isOn: true },
  { name: '1,000 lines a second', mode: '/chatty', isOn: true },
  { name: 'the same, ten of them with "permission denied"', mode: '/signs', isOn: true },
];

export const logs: Comparison = {
  help,
  parse(args) {
    const { values } = parseArgs({ args, options: { seconds: { type: 'string' }, write: { type: 'boolean' } } });
    const seconds = Number(values.seconds ?? 60);
    if (!(seconds > 0)) throw new Error('--seconds takes a positive number');
    return async (packages, defer) => {
      await packageInto(packages, { debOnly: true });
      const fleet = await startFleet(1, { packages });
      defer(() => fleet.stop());
      const host = fleet.hosts[0] as Host;
      await deploy(host);
      const rows = [['percent of one core', ...Object.keys(columns)], Array<string>(4).fill('---')];
      for (const { name, mode, isOn } of cases) {
        await host.ok(['curl', '-fsS', `http://127.0.0.1:3000${mode}`]);
        await (isOn ? startSearch(host) : host.ok(['systemctl', 'stop', socket, 'claudecluster-logs.service']));
        rows.push([name, ...(await measure(host, seconds)).map((percent) => percent.toFixed(2))]);
      }
      const table = `${rows.map((row) => `| ${row.join(' | ')} |`).join('\n')}\n\nOne run of ${seconds} s each. ${measuredOn()}`;
      console.log(table);
      if (values.write) writeInto(join(repoRoot, 'docs/internals/figures.md'), '--logs --write', table);
    };
  },
};

async function deploy(host: Host): Promise<void> {
  const dir = join(host.root, 'root/shop');
  mkdirSync(dir);
  writeFileSync(join(dir, 'claudecluster.yaml'), 'name: shop\nrun: node server.js\nport: 3000\nhealth: /\nsoak: 1s\n');
  writeFileSync(join(dir, 'server.js'), server);
  await host.ok(['apt-get', 'install', '-qq', '-y', '/packages/this.deb']);
  await host.ok(['claudecluster', 'init', '--advertise', host.address]);
  await host.ok(['claudecluster', 'deploy', '/root/shop', '--yes']);
  // The daemon becomes idle.
  await sleep(20_000);
}

async function startSearch(host: Host): Promise<void> {
  await host.ok(['systemctl', 'start', socket]);
  const isActive = async (): Promise<boolean> => (await host.run(['systemctl', 'is-active', follower])).code === 0;
  await waitFor('the daemon to connect', isActive, { timeoutMs: 90_000, everyMs: 1_000 });
}

/** Returns the processor use of each column, in percent of one core. */
async function measure(host: Host, seconds: number): Promise<number[]> {
  const read = (): Promise<number[]> => Promise.all(Object.values(columns).map((units) => ticksOf(host, units)));
  const before = await read();
  await sleep(seconds * 1_000);
  return (await read()).map((ticks, at) => (ticks - (before[at] ?? 0)) / seconds);
}

/** Of the main processes and their ended children. A tick is a hundredth of a second. */
async function ticksOf(host: Host, units: string[]): Promise<number> {
  const pids =
    (await host.ok(['systemctl', 'show', '--value', '--property=MainPID', ...units])).match(/[1-9]\d*/g) ?? [];
  const stats = await Promise.all(pids.map((pid) => host.ok(['cat', `/proc/${pid}/stat`])));
  const times = stats.flatMap((stat) => stat.slice(stat.lastIndexOf(')')).split(' ').slice(12, 16));
  return times.reduce((sum, ticks) => sum + Number(ticks), 0);
}
