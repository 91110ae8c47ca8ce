/**
 * `npm run bench:hosts` compares claudecluster with other methods on the same hosts: its own updates, or with `--deploy`
 * deployments of applications. `--setup` measures the way from bare hosts to HTTPS, `--quorum` the gap between writes
 * to clustered services, `--snapshots` saving and restoring, `--rounds` the cost of rounds, `--move` a move to another
 * host, `--rehearsal` the rehearsal of a migration, `--network` an image's own network, `--requests` the processor time
 * of requests, `--logs` the search of logs for denied writes, `--boot` a server with many services, and `--commands`
 * the everyday commands.
 * Like the host tests, it requires root and Debian.
 */
import { untilInterrupted } from '../../scripts/lib/interrupts.ts';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { boot } from './boot.ts';
import { commands } from './commands/main.ts';
import type { Comparison } from './comparison.ts';
import { deployments } from './deploy/main.ts';
import { logs } from './logs.ts';
import { move } from './move.ts';
import { network } from './network/main.ts';
import { quorum } from './quorum.ts';
import { rehearsal } from './rehearsal.ts';
import { requests } from './requests/main.ts';
import { rounds } from './rounds/main.ts';
import { setup } from './setup.ts';
import { snapshots } from './snapshots.ts';
import { updates } from './updates.ts';

const comparisons: Record<string, Comparison> = {
  '--deploy': deployments,
  '--setup': setup,
  '--quorum': quorum,
  '--snapshots': snapshots,
  '--rounds': rounds,
  '--move': move,
  '--rehearsal': rehearsal,
  '--network': network,
  '--requests': requests,
  '--logs': logs,
  '--boot': boot,
  '--commands': commands,
};

async function main(args: string[]): Promise<number> {
  const [flag, { help, parse }] = Object.entries(comparisons).find(([one]) => args.includes(one)) ?? [null, updates];
  if (args.includes('--help')) {
    console.log(help);
    return 0;
  }
  let measure: ReturnType<Comparison['parse']>;
  try {
    measure = parse(args.filter((arg) => arg !== flag));
  } catch (wrong) {
    console.error(`${(wrong as Error).message}\n\n${help}`);
    return 2;
  }
  const packages = tempDir('bench-hosts');
  const stops: (() => Promise<void>)[] = [];
  try {
    await untilInterrupted(() => measure(packages, (stop) => stops.push(stop)));
    return 0;
  } catch (failed) {
    console.error(failed);
    return 1;
  } finally {
    for (const stop of stops) await stop();
    removeDir(packages);
  }
}

process.exit(await main(process.argv.slice(2)));
