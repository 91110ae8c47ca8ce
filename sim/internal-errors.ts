/**
 * Injects internal errors, in a few seeds and without other faults. Code that throws at every poll must end the update.
 * An unreadable record must be reported to the operator, who follows docs/operating/troubleshooting.md. Neither may be
 * retried forever as if it were a timeout.
 */
import { keys } from '../src/base/store-keys.ts';
import { startManualTrial } from './world/manual-trials.ts';
import { runningUpdate } from './world/operator.ts';
import { ownError } from './world/own-error.ts';
import { nobody } from './world/scheduler.ts';
import { spoilText } from './world/texts.ts';
import type { Daemon, World } from './world/types.ts';

/** Long enough for every leader to see the fault as often as it takes, ms. */
const lastsMs = 15_000;

/** Returns true if this seed injects an internal error, which excludes all other faults. */
export function planInternalError(world: World): boolean {
  const random = world.random.fork('own fault');
  if (!random.chance(0.02)) return false;
  const { sched } = world;
  world.faultsEndMs = 33_000;
  const throws = random.chance(0.5);
  sched.after(nobody, random.int(2_800, 14_000), () => (throws ? throwAtEachPoll(world) : corruptRecord(world)));
  sched.after(nobody, world.faultsEndMs, () => world.trace.line('all faults are over'));
  return true;
}

function throwAtEachPoll(world: World): void {
  world.trace.line('fault: every poll of the Raft group throws');
  world.ownFault = 'look';
  takeOutWhenEnded(world);
  world.sched.after(nobody, lastsMs, () => {
    const running = runningUpdate(world);
    if (running !== null) world.violate('P8', `${running.id} still runs after ${lastsMs} ms of an internal error`);
    world.trace.line('fault over: polls of the Raft group work again');
    world.ownFault = 'over';
  });
}

/** The failed update may leave a voter in flight. An operator then tries to take another one out of service. */
function takeOutWhenEnded(world: World): void {
  const { sched, random } = world;
  const before = runningUpdate(world);
  const look = (): void => {
    if (world.ownFault !== 'look') return;
    if (runningUpdate(world) !== null) return void sched.after(nobody, 100, look);
    const build = world.newBuild('good', random);
    const first = random.int(0, world.voters.length - 1);
    for (let at = 0; at < world.voters.length; at += 1) {
      const id = world.voters[(first + at) % world.voters.length] ?? '';
      sched.after(nobody, 300 + at * 400, () => startManualTrial(world, id, build.hash));
    }
  };
  if (before !== null) look();
}

/** Corrupts the update record as soon as one exists. */
function corruptRecord(world: World): void {
  const { sched, store } = world;
  const kv = store.get(keys.update);
  if (kv === null) {
    if (sched.now() < world.faultsEndMs) sched.after(nobody, 200, () => corruptRecord(world));
    return;
  }
  world.trace.line('fault: the record of the update cannot be read');
  world.ownFault = 'record';
  store.put(keys.update, spoilText(kv.value));
  sched.after(nobody, 3_000, () => askWhy(world));
}

/**
 * The operator's request must fail with 'operator-needed'. The operator removes the record once no node is in flight.
 */
function askWhy(world: World): void {
  const { sched } = world;
  const daemon = world.hosts.find((host) => host.daemon?.leadership?.isLeader() === true)?.daemon;
  if (daemon?.control == null) return void sched.after(nobody, 500, () => askWhy(world));
  const { control, proc } = daemon;
  sched.after(proc, 1, () => {
    control.getUpdate('').then(
      (record) => world.violate('P8', `${record.id} is shown although its record cannot be read`),
      (thrown: unknown) => {
        const { code, message } = ownError(thrown);
        if (code !== 'operator-needed') world.violate('P8', `an unreadable record is reported as ${code}: ${message}`);
      },
    );
  });
  sched.after(nobody, 500, () => removeRecord(world));
}

function removeRecord(world: World): void {
  const { sched, store } = world;
  const calm = world.hosts.every(({ daemon, disk }) => {
    const onTrial = ['/trial.json', '/trial.ending.json'].some((name) => disk.find(name) !== null);
    return daemon !== null && !onTrial && isHealthy(world, daemon);
  });
  if (!calm) return void sched.after(nobody, 500, () => removeRecord(world));
  const record = runningUpdate(world);
  if (record !== null) world.lostUpdates.push({ record, atMs: sched.now() });
  world.trace.line(`operator: removes the record of ${record?.id}`);
  store.remove(keys.update);
}

const isHealthy = (world: World, daemon: Daemon): boolean => daemon.side.reasonsOf(world, daemon).length === 0;
