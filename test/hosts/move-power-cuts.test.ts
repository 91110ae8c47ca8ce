/**
 * Each side of a move loses power in each step, under writes to both hosts. host1 is the only voter, so its cuts also end
 * the leader and the quorum.
 */
import { spawn } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { expect, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { waitUntilHealthy } from './support/cluster.ts';
import { fetchFrom } from './support/domains.ts';
import type { Host } from './support/host.ts';
import { limits, programsOn, slowly, useMovingLedger } from './support/moving-ledger.ts';
import { listServices } from './support/services.ts';

const ledger = useMovingLedger('ledger.test');
const otherThan = (host: Host): Host => (host === ledger.one ? ledger.two : ledger.one);

/** Resolves when the leader has recorded the phase. */
function recorded(phase: string): Promise<void> {
  const [file, ...args] = ledger.one.command([
    'journalctl',
    '--follow',
    '--lines=0',
    '--output=cat',
    '--unit=claudecluster',
  ]);
  const follower = spawn(file, args, { stdio: ['ignore', 'pipe', 'ignore'] });
  const sign = phase === 'copying' ? /move has begun/ : new RegExp(`"phase":"${phase}".*move has advanced`);
  return new Promise((resolve) =>
    createInterface({ input: follower.stdout }).on('line', (line) => {
      if (!sign.test(line)) return;
      follower.kill();
      follower.stdout.destroy();
      resolve();
    }),
  );
}

/** It looks from outside, because a pass is short. */
function runsRsync(cgroup: string): boolean {
  const pids = readFileSync(join(cgroup, 'cgroup.procs'), 'utf8').split('\n').filter(Boolean);
  const children = readdirSync(cgroup, { withFileTypes: true }).filter((entry) => entry.isDirectory());
  return (
    pids.some((pid) => readFileSync(`/proc/${pid}/comm`, 'utf8') === 'rsync\n') ||
    children.some(({ name }) => runsRsync(join(cgroup, name)))
  );
}

/** Moves the service away from `source`, and calls `disturb` in that phase. Returns the phase in which the move ends. */
async function disturbMove(source: Host, phase: string, disturb: () => Promise<void>): Promise<string | undefined> {
  const { one, two, site } = ledger;
  if ((await fetchFrom(one, site)) !== source.name) await ledger.moveTo(source);
  const target = otherThan(source);
  let end: string | undefined;

  await ledger.whileWriting([one, two], async () => {
    const reached = recorded(phase);
    const command = ledger.moveTo(target, 'any');
    await Promise.race([reached, command.then((output) => Promise.reject(new Error(output)))]);
    await disturb();
    await command;
    const ended = async () => (await listServices(one)).find(({ move }) => !move?.isRunning);
    end = (await waitFor('the end of the move', ended, slowly)).move?.phase;
    // A host that has never got the service has no site.
    for (const proxy of end === 'moved' ? [source, target] : [source])
      await ledger.waitForAnswer(proxy, end === 'moved' ? target : source);
  });

  const home = end === 'moved' ? target : source;
  console.log(`the move has ended as ${end}, and ${home.name} serves`);
  await ledger.expectAllWrites(home);
  expect(await programsOn(otherThan(home))).toBe('');
  await waitUntilHealthy(one, 2);
  return end;
}

const discardCopies = (): Promise<string> => ledger.type('claudecluster snapshots discard ledger --yes');

const steps = [
  { step: 'a hot pass', phase: 'copying', isInPass: true },
  { step: 'the stop', phase: 'stopping' },
  { step: 'the seal', phase: 'sealing' },
  { step: 'the last pass', phase: 'sealing', isInPass: true },
  { step: 'the swap', phase: 'swapping' },
  { step: 'the start', phase: 'starting' },
];
/** In this order, most cases begin where the one before has ended. */
const cases = ['host2', 'host1'].flatMap((name) =>
  steps.flatMap((step) =>
    (name === 'host1' ? ['source', 'target'] : ['target', 'source']).map((side) => ({ ...step, name, side })),
  ),
);

it.each(cases)(
  'no write is lost if $name, the $side, dies in $step',
  limits,
  async ({ name, side, phase, isInPass }) => {
    const victim = name === 'host1' ? ledger.one : ledger.two;
    const source = side === 'source' ? victim : otherThan(victim);
    const isSwitched = phase === 'swapping' || phase === 'starting';
    // The source must not need the target to serve again.
    const staysAway = victim === ledger.two && side === 'target' && phase === 'sealing';

    // A move is refused once twenty copies are left. The other cases meet those of earlier moves.
    if (phase === 'swapping') await waitFor('the discard', discardCopies, slowly);

    const end = await disturbMove(source, phase, async () => {
      if (isInPass)
        await waitFor('a pass', () => runsRsync(otherThan(source).cgroup), { timeoutMs: 60_000, everyMs: 10 });
      await victim.cutPower();
      if (staysAway) await ledger.waitForAnswer(source, source);
      await victim.boot();
    });

    expect(isSwitched ? ['moved'] : staysAway ? ['failed'] : ['moved', 'failed']).toContain(end);
  },
);

it('no write is lost if the source dies in a revert', limits, async () => {
  const { one, two } = ledger;

  const end = await disturbMove(one, 'sealing', async () => {
    const reverts = recorded('reverting');
    await two.cutPower();
    await reverts;
    await one.cutPower();
    await one.boot();
    await ledger.waitForAnswer(one, one);
    await two.boot();
  });

  expect(end).toBe('failed');
});
