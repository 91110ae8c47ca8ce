/**
 * `npm run bench:hosts -- --requests` measures the processor time of a request, beside Debian's Caddy.
 * - servers.ts: the services, and Caddy
 * - loads.ts: the requests
 * - rows.ts: the table
 */
import { loadavg } from 'node:os';
import { join } from 'node:path';
import { installPrograms } from '../../../scripts/lib/setup.js';
import { proxyPackages } from '../../../test/hosts/support/domains.ts';
import { startFleet } from '../../../test/hosts/support/fleet.ts';
import type { Host } from '../../../test/hosts/support/host.ts';
import { repoRoot } from '../../../test/support/cli.ts';
import { type Comparison, measuredOn, packageInto } from '../comparison.ts';
import { untilIdle } from '../deploy/usage.ts';
import { type Choice, parseChoice } from '../network/choice.ts';
import { installNode } from '../network/services.ts';
import { writeInto } from '../table.ts';
import { type Client, loads, measureLoad } from './loads.ts';
import { asTable, type Round } from './rows.ts';
import { describeServers, type Servers, startServers } from './servers.ts';

const help = `Usage: npm run bench:hosts -- --requests [--only PART,PART] [--runs N] [--verbose] [--write]

  --only PART,PART   some of ${Object.keys(loads).join(', ')} (default: all)
  --runs N           report the median of this many rounds (default 5)
  --verbose          print each round
  --write            put the table into docs/internals/figures.md; it needs all parts, and Debian 13

The host runs Debian 13, unless HOSTS_DEBIAN=12.
Exit codes: 0 measured · 1 measurement failed · 2 usage
`;

export const requests: Comparison = {
  help,
  parse(args) {
    const choice = parseChoice(args, Object.keys(loads));
    if (choice.write && process.env.HOSTS_DEBIAN === '12') throw new Error('--write needs a host with Debian 13');
    return async (packages, defer) => {
      installPrograms([{ program: 'h2load', package: 'nghttp2-client' }], { optional: false });
      const loadBefore = (loadavg()[0] ?? 0).toFixed(1);
      await packageInto(packages, { debOnly: true });
      const fleet = await startFleet(1, { packages, also: proxyPackages, plainDisk: true });
      defer(() => fleet.stop());
      const host = fleet.hosts[0] as Host;
      await installNode(host);
      const servers = await startServers(host);
      await untilIdle([host]);
      const rounds = await measure({ inLan: fleet.inLan, address: host.address, dir: packages }, servers, choice);
      const count = choice.runs > 1 ? `Medians of ${choice.runs} rounds` : 'One round';
      const where = `${await describeServers(host)}. ${measuredOn()}`;
      const table = `${asTable(rounds)}\n\n${count} on ${where} The load average was ${loadBefore} before the run.`;
      console.log(table);
      if (choice.write) writeInto(join(repoRoot, 'docs/internals/figures.md'), '--requests --write', table);
    };
  },
};

/** The servers take turns to go first. A first round does not count, because V8 compiles the code meanwhile. */
async function measure(client: Client, servers: Servers, { parts, runs, verbose }: Choice): Promise<Round[]> {
  const rounds: Round[] = [];
  for (let number = 0; number <= runs; number += 1) {
    console.error(number === 0 ? 'warming up' : `round ${number} of ${runs}`);
    const round: Round = {};
    for (const [name, load] of Object.entries(loads).filter(([name]) => parts.includes(name))) {
      const pair = { ours: {}, caddy: {} };
      for (const side of number % 2 === 0 ? (['ours', 'caddy'] as const) : (['caddy', 'ours'] as const))
        pair[side] = await measureLoad(client, servers[side], load);
      round[name] = pair;
    }
    if (verbose) console.error(round);
    rounds.push(round);
  }
  return rounds.slice(1);
}
