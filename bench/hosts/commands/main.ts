/** `npm run bench:hosts -- --commands` times the everyday commands on a small, a large and a long-used server. */
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { startFleet } from '../../../test/hosts/support/fleet.ts';
import type { Host } from '../../../test/hosts/support/host.ts';
import { repoRoot } from '../../../test/support/cli.ts';
import { median } from '../../harness.ts';
import { type Comparison, measuredOn, packageInto } from '../comparison.ts';
import { addServices, installServer, type Server } from '../small-services.ts';
import { writeInto } from '../table.ts';
import { openClients } from './clients.ts';
import { addShop, type ClientName, clientNames, deployShop, everydayCommands, type Subject } from './everyday.ts';

const help = `Usage: npm run bench:hosts -- --commands [--services N] [--deployments N] [--runs N] [--write]

  --services N      the services of the large server (default 30); the two others have 3
  --deployments N   the deployments of one service on the long-used server (default 200)
  --runs N          how often each command is timed on each server (default 5)
  --write           put the table into docs/internals/figures.md

The hosts run Debian 13, unless HOSTS_DEBIAN=12. It takes about ten minutes.
Exit codes: 0 measured · 1 measurement failed · 2 usage
`;

const fewServices = 3;

export const commands: Comparison = {
  help,
  parse(args) {
    const text = { type: 'string' } as const;
    const options = { services: text, deployments: text, runs: text, write: { type: 'boolean' } } as const;
    const { values } = parseArgs({ args, options });
    const services = Number(values.services ?? 30);
    const deployments = Number(values.deployments ?? 200);
    const runs = Number(values.runs ?? 5);
    if (![services, deployments, runs].every((one) => Number.isInteger(one) && one > 0))
      throw new Error('--services, --deployments and --runs take a positive whole number');
    const sizes = [
      { label: `with ${fewServices} services`, services: fewServices, deployments: 0 },
      { label: `with ${services} services`, services, deployments: 0 },
      { label: `after ${deployments} deployments`, services: fewServices, deployments },
    ];
    return async (packages, defer) => {
      await packageInto(packages, { debOnly: true });
      const fleet = await startFleet(sizes.length, { packages, privateNetworks: true, also: ['haproxy', 'restic'] });
      defer(() => fleet.stop());
      const subjects = await Promise.all(
        sizes.map(async (size, at) => {
          const host = fleet.hosts[at] as Host;
          const server = await installServer(host, size.label, 'this.deb');
          await fill(server, size);
          const clients = await openClients(host);
          defer(clients.close);
          return { ...clients, server };
        }),
      );
      const table = await measureTable(subjects, runs);
      console.log(table);
      if (values.write) writeInto(join(repoRoot, 'docs/internals/figures.md'), '--commands --write', table);
    };
  },
};

async function fill(server: Server, { services, deployments }: { services: number; deployments: number }) {
  await addShop(server);
  await addServices(server, services);
  for (let done = 0; done < deployments; done += 1) await deployShop(server);
  await server.host.ok(['claudecluster', 'snapshots', 'save', 'shop']);
}

/** The first subject is the base of the ratios. */
async function measureTable(subjects: Subject[], runs: number): Promise<string> {
  const clients = Object.keys(clientNames) as ClientName[];
  const rows = [['command', ...Object.values(clientNames)], Array<string>(clients.length + 1).fill('---')];
  for (const command of everydayCommands) {
    const cells: string[] = [];
    for (const client of clients) {
      const use = command[client];
      cells.push(use === undefined ? '' : await measureCell(subjects, use, runs));
    }
    rows.push([`\`${command.name}\``, ...cells]);
  }
  const [base, ...others] = subjects.map(({ server }) => server.label);
  const legend = `Each cell has the time ${base}, and then the ratios ${others.join(' and ')}.`;
  const note = `${legend} Medians of ${runs} runs, in which the servers take turns. ${measuredOn()}`;
  return `${rows.map((row) => `| ${row.join(' | ')} |`).join('\n')}\n\n${note}`;
}

/** The first use fills the caches of compiled code, and does not count. */
async function measureCell(subjects: Subject[], use: (subject: Subject) => Promise<number>, runs: number) {
  const times = new Map(subjects.map((subject) => [subject, [] as number[]]));
  for (let run = 0; run <= runs; run += 1) for (const [subject, all] of times) all.push(await use(subject));
  const [baseMs = 0, ...othersMs] = times.values().map((all) => median(all.slice(1)));
  return `${baseMs.toFixed(0)} ms (${othersMs.map((ms) => `${(ms / baseMs).toFixed(1)} x`).join(', ')})`;
}
