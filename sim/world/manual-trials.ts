/** Manual trials: operators activate a release on two voters at the same time and later roll them back. */
import { keys } from '../../src/base/store-keys.ts';
import { ownError } from './own-error.ts';
import { install, linkedBy } from './release-trees.ts';
import { endProc, nobody } from './scheduler.ts';
import type { CommandRun, Host, World } from './types.ts';

/** The prefix of the update IDs of manual trials. */
export const manualTrialPrefix = 'hand-';

/** Runs only in some seeds, because manual trials block updates. */
export function startManualTrials(world: World): void {
  const random = world.random.fork('hands');
  if (!random.chance(0.25)) return;
  const { sched } = world;
  const build = world.newBuild(random.chance(0.8) ? 'good' : 'crashes', random);
  for (let round = 0; round < random.int(1, 3); round += 1) {
    const atMs = random.int(1_500, world.faultsEndMs);
    const first = random.pick(world.voters);
    const others = world.voters.filter((id) => id !== first);
    for (const id of [first, ...(others.length > 0 ? [random.pick(others)] : [])]) {
      const inMs = atMs + random.int(0, 400);
      const backMs = inMs + random.int(300, 6_000);
      // The operator ends most trials; the guard ends the rest.
      const endsIt = random.chance(0.7);
      // Sometimes the operator types an epoch that never existed, or that of a former leader.
      const typo = random.chance(0.15) ? random.pick([1, 1_000, Number.MAX_SAFE_INTEGER]) : 0;
      const former = random.chance(0.3) ? -1 : 0;
      const updateId = `${manualTrialPrefix}${id}-${round}`;
      sched.after(nobody, inMs, () => {
        const host = world.host(id);
        if (host.up && stage(host, build.hash))
          runManualCommand(world, host, ['activate', build.hash], { updateId, aside: typo });
      });
      if (endsIt)
        sched.after(nobody, backMs, () =>
          runManualCommand(world, world.host(id), ['rollback', ''], { updateId, aside: former }),
        );
    }
  }
}

/** Starts one manual trial on a voter, regardless of what else is running. */
export function startManualTrial(world: World, id: string, hash: string): void {
  const host = world.host(id);
  if (host.up && stage(host, hash)) {
    runManualCommand(world, host, ['activate', hash], { updateId: `${manualTrialPrefix}${id}-now`, aside: 0 });
  }
}

function stage(host: Host, hash: string): boolean {
  try {
    install(host, hash);
    return true;
  } catch {
    return false; // The disk refuses it.
  }
}

interface Named {
  updateId: string;
  /** How far the epoch that is typed is from the present one. */
  aside: number;
}

/** Runs a node command in its own process and discards the output. */
function runManualCommand(world: World, host: Host, [verb = '', hash = '']: string[], named: Named): void {
  if (!host.up) return;
  const proc = world.newProc(host, `${host.id}/hand`);
  const { updateId, aside } = named;
  const present = Number(world.store.get(keys.epoch)?.value ?? 0);
  const epoch = Math.min(Number.MAX_SAFE_INTEGER, Math.max(0, present + aside));
  const limits = ['--trial', `${world.options.trialMs}ms`, '--health-timeout', `${world.options.healthTimeoutMs}ms`];
  const argv = ['claudecluster', 'node', verb, hash, '--update', updateId, '--epoch', String(epoch), ...limits];
  const run: CommandRun = { verb, argv: [...argv, '--boots', '3', '--why', 'by hand'], proc, updateId, epoch };
  world.sched.after(proc, world.timing.int(5, 40), () => {
    world.trace.line(`${host.id}: manual: ${verb} ${updateId}`);
    world.checkers.verbBegins(host, run);
    // The command on a host is that of its installed release.
    const side = world.sideOf(linkedBy(host, 'dist') ?? host.code);
    side.runVerb(world, host, run).then(
      () => {
        if (proc.dead) return;
        world.checkers.verbEnds(host, run, { ok: true, code: '' });
        endProc(proc);
      },
      (thrown: unknown) => {
        if (proc.dead) return;
        const error = ownError(thrown);
        world.trace.line(`${host.id}: manual: ${verb} refused: ${error.code} ${error.message}`);
        world.checkers.verbEnds(host, run, { ok: false, code: error.code });
        endProc(proc);
      },
    );
  });
}
