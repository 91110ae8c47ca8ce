/** Compares the runs that really started with the due times, and with what the store says about them. */
import { keys } from '../../src/base/store-keys.ts';
import type { Definition } from '../../src/deploy/model/definition.ts';
import type { HistoryEntry, ScheduleRecord } from '../../src/deploy/schedules/record.ts';
import type { RunPlan } from '../../src/guard/service/ports.ts';
import { matchesPlacement } from '../../src/services/spec.ts';
import { readBack } from '../world/texts.ts';
import { periodsMs, scheduleNames } from './applications.ts';
import type { Instance, Run, ScheduleChecker, World } from './types.ts';

/** What the store must account for. A recovery takes it back to the time of the backup. */
interface Ledger {
  /** When the schedule was deployed, not paused and not stopped, by the true wall clock. The last one may be open. */
  active: { fromMs: number; toMs: number; periodMs: number }[];
  /** The runs of `jobs run`, which count in the totals too. */
  requested: Set<string>;
  notified: Set<string>;
}

/** The time from a change of the definition to the leader's next round, and from its decision to the write. */
const slackMs = 10_000;

export class SimScheduleChecker implements ScheduleChecker {
  private readonly world: World;
  /** All maps of schedules are by "service/schedule". */
  private ledgers = new Map<string, Ledger>();
  private readonly lastStartMs = new Map<string, number>();
  /** By id: the due times of the runs that the store has had, or null for one of `jobs run`. */
  private readonly recorded = new Map<string, string | null>();
  private readonly runs = new Map<string, Run>();
  private readonly startedDueTimes = new Map<string, Run>();
  /** The runs that began after the backup of a recovery. */
  private readonly forgotten = new Set<Run>();
  private isRestoring = false;
  private recoveredAtMs = 0;

  constructor(world: World) {
    this.world = world;
  }

  started(instance: Instance, { id, name: schedule, release, secrets }: RunPlan): Run {
    const { world } = this;
    const { service, checker } = instance;
    const key = `${service}/${schedule}`;
    const dueAt = this.recorded.get(id);
    const what = `${instance.name} starts run ${id} of ${schedule}, due at ${dueAt ?? 'once'},`;
    world.trace.line(`${what} in ${world.label(release)}`);
    world.count('run started');
    if (dueAt === undefined) world.violate('at most once', `${what} before it is recorded`);
    const earlier = this.startedDueTimes.get(`${key} ${dueAt}`);
    if (this.runs.has(id)) world.violate('at most once', `${what} a second time`);
    if (dueAt && earlier) world.violate('at most once', `${what} a second time`, this.whyRepeated(earlier, dueAt));
    if (release !== checker.committed || secrets.PASSWORD !== world.secrets.passwordOf(checker.revision))
      world.violate('run release', `${what} with a release or secrets that are not committed`);
    const overlaps = world.release(release).spec.schedule?.[schedule]?.overlap;
    const other = this.liveRuns(service).find((one) => one.schedule === schedule && !this.forgotten.has(one));
    if (other !== undefined && !overlaps) world.violate('no overlap', `${what} while it runs on ${other.hostId}`);
    if (other !== undefined) world.count('run overlaps');
    const run: Run = { schedule, release, hostId: instance.host.id, result: 'unknown' };
    this.runs.set(id, run);
    if (dueAt) this.startedDueTimes.set(`${key} ${dueAt}`, run);
    this.lastStartMs.set(key, world.sched.now());
    return run;
  }

  keepsOnly({ world, name, runs }: Instance, releases: string[]): void {
    for (const { release, schedule } of runs.running.values())
      if (!releases.includes(release))
        world.violate('run release', `${name} may delete ${world.label(release)} while ${schedule} runs in it`);
  }

  stored(key: string, value: string | null): void {
    if (this.isRestoring) return;
    if (key.startsWith(keys.definitions)) {
      // A release of the prepared state, or one that a recovered leader takes from the hosts, has no time of deployment.
      const isDeployed =
        this.world.sched.now() > 0 && value !== null && (readBack(value) as Definition).generation !== null;
      for (const name of scheduleNames) this.follow(`${key.slice(keys.definitions.length)}/${name}`, isDeployed);
    } else if (key.startsWith(keys.schedules)) {
      this.write(key.slice(keys.schedules.length), value === null ? null : (readBack(value) as ScheduleRecord));
    } else if (value !== null && key.includes('/runs/')) {
      this.requireTrue(key, readBack(value) as HistoryEntry);
    } else if (value !== null && key.startsWith(keys.notices.outbox)) {
      const { type, data } = readBack(value) as { type: string; data: { service: string; schedule: string } };
      this.ledgerOf(`${data.service}/${data.schedule}`).notified.add(type);
    }
  }

  backUp(): (restoreStore: () => void) => void {
    const ledgers = structuredClone(this.ledgers);
    const known = new Set(this.runs.values());
    return (restoreStore) => {
      this.isRestoring = true;
      restoreStore();
      this.isRestoring = false;
      this.ledgers = ledgers;
      for (const [key, { active }] of ledgers) {
        if (active.length === 0 || this.recordOf(key) !== null) continue;
        this.world.exempt('never silently missed', 'the backup is older than the first record');
        ledgers.delete(key);
      }
      this.recoveredAtMs = this.world.wallMs();
      for (const run of this.runs.values()) if (!known.has(run)) this.forgotten.add(run);
    };
  }

  findPending(service: string): string {
    const live = this.liveRuns(service);
    const definition = this.world.definition(service);
    if (live.length > 0 && (definition?.stopped || definition?.removedAt !== null))
      return `${live[0]?.schedule} runs although ${service} is stopped or removed`;
    return scheduleNames.map((name) => this.findOpen(service, name, live)).find(Boolean) ?? '';
  }

  private findOpen(service: string, name: string, live: Run[]): string {
    const { world } = this;
    const key = `${service}/${name}`;
    const record = this.recordOf(key);
    const isActive = this.periodOf(key) !== undefined;
    if (record === null) return isActive ? `${key} has no record` : '';
    const ended = record.running.find(({ id }) => !live.some((run) => run === this.runs.get(id)));
    if (ended !== undefined) return `${key} has no result for run ${ended.id}`;
    const { notified } = this.ledgerOf(key);
    const problems = Object.entries({ ...record.totals, succeeded: 0, stalled: Number(record.stalled !== undefined) });
    const [untold] = problems.find(([kind, count]) => count > 0 && !notified.has(`job.${kind}`)) ?? [];
    if (untold !== undefined) return `${key} has sent no notification job.${untold}`;
    // It says so if a wrong clock has used up its due times.
    if (!isActive || record.stalled !== undefined) return '';
    const hasHost = this.hasHealthyHost(service) && !world.oneWay.isStranded(service);
    // The latest due time may wait for a host, but the story goes on until one is reported as missed.
    if (this.countUnaccounted(key, record, world.wallMs()) > Number(!hasHost && record.totals.missed > 0))
      return `${key} has not accounted for a due time`;
    const hasFired = (this.lastStartMs.get(key) ?? -1) >= world.busyUntilMs;
    return hasFired || !hasHost ? '' : `${key} has not started since the last fault`;
  }

  private write(key: string, record: ScheduleRecord | null): void {
    const { world } = this;
    if (record === null) this.ledgers.delete(key);
    this.follow(key, true);
    if (record === null) return;
    for (const { id, dueAt, by } of record.running) {
      if (by !== undefined) this.ledgerOf(key).requested.add(id);
      else if (!this.recorded.has(id)) this.requireLatest(key, dueAt);
      this.recorded.set(id, by === undefined ? dueAt : null);
    }
    // Nothing up to the cursor will start, so it must be accounted for now.
    const count = this.countUnaccounted(key, record, record.cursorMs);
    if (count > 0) world.violate('never silently missed', `${key} has passed ${count} due times without a record`);
  }

  private requireLatest(key: string, dueAt: string): void {
    const { world } = this;
    const lateMs = world.wallMs() - Date.parse(dueAt);
    const excuse = (offMs: number): string | false => offMs <= this.clockErrorAt(world.wallMs()) && 'a wrong clock';
    if (lateMs < 0) world.violate('on time', `${key} starts ${dueAt} early`, excuse(-lateMs));
    const overdueMs = lateMs - Math.max(...Object.values(periodsMs)) - slackMs;
    if (overdueMs > 0)
      world.violate('on time', `${key} catches up ${dueAt}, although a later time is due`, excuse(overdueMs));
  }

  /** The backup lacks the run, so only the clock can tell the recovered leader that its due time has passed. */
  private whyRepeated(earlier: Run, dueAt: string): string | false {
    const errorMs = this.world.clockJumps.reduce((sum, { byMs }) => sum + Math.abs(byMs), 0);
    const isMisled = this.forgotten.has(earlier) && Math.abs(Date.parse(dueAt) - this.recoveredAtMs) < errorMs;
    return isMisled && 'a recovery from a backup with a wrong clock';
  }

  /** A cursor keeps the time of a clock that was ahead, until the true time has reached it. */
  private clockErrorAt(wallMs: number): number {
    return this.world.clockJumps
      .filter(({ byMs, fromMs, toMs }) => fromMs - slackMs <= wallMs && wallMs <= toMs + Math.max(byMs, 0) + slackMs)
      .reduce((sum, { byMs }) => sum + Math.abs(byMs), 0);
  }

  private requireTrue(key: string, { id, state, why, dueAt, times = 1 }: HistoryEntry): void {
    const { world } = this;
    const run = this.runs.get(id);
    world.trace.line(`${key}: ${id}, due at ${dueAt}: ${state} ${times} times: ${why}`);
    world.count(`run ${state}`);
    if (state === 'lost' || (run !== undefined && this.forgotten.has(run))) return;
    if (state === 'missed' || state === 'skipped' ? run !== undefined : state !== run?.result)
      world.violate('record', `run ${id} is recorded as ${state}, but its result is ${run?.result ?? 'none'}`);
  }

  /** A wrong clock moves the beginning and the end of an active time, so due times near them may be left out. */
  private countUnaccounted(key: string, { totals, running }: ScheduleRecord, untilMs: number): number {
    const { active, requested } = this.ledgerOf(key);
    let count = requested.size - running.length - Object.values(totals).reduce((sum, one) => sum + one);
    for (const { fromMs, toMs, periodMs } of active) {
      const last = Math.floor(Math.min(untilMs, toMs - this.clockErrorAt(toMs)) / periodMs);
      count += Math.max(0, last - Math.floor((fromMs + this.clockErrorAt(fromMs)) / periodMs));
    }
    return count;
  }

  /** Begins or ends an active time. */
  private follow(key: string, mayBegin: boolean): void {
    const { world } = this;
    const { active } = this.ledgerOf(key);
    const periodMs = this.periodOf(key);
    const open = active.find(({ toMs }) => toMs === Infinity);
    if (open?.periodMs === periodMs) return;
    if (open !== undefined) open.toMs = world.wallMs();
    if (periodMs !== undefined && mayBegin) active.push({ fromMs: world.wallMs(), toMs: Infinity, periodMs });
  }

  /** Returns undefined while due times do not count. */
  private periodOf(key: string): number | undefined {
    const [service = '', name = ''] = key.split('/');
    const definition = this.world.definition(service);
    if (definition?.removedAt !== null || definition.stopped || this.recordOf(key)?.paused) return undefined;
    return periodsMs[this.world.releases.get(definition.current ?? '')?.spec.schedule?.[name]?.at ?? ''];
  }

  private hasHealthyHost(service: string): boolean {
    const { world } = this;
    const definition = world.definition(service);
    if (definition === null || world.releases.get(definition.current ?? '')?.flaw) return false;
    return world.hosts.some((host) => {
      const { state, release } = host.daemon?.heartbeat.services[service] ?? {};
      return (
        state === 'healthy' && release === definition.current && matchesPlacement(definition.hosts, host.asMember())
      );
    });
  }

  private liveRuns(service: string): Run[] {
    return this.world.instancesOf(service).flatMap(({ runs }) => [...runs.running.values()]);
  }

  private recordOf(key: string): ScheduleRecord | null {
    const kv = this.world.store.get(`${keys.schedules}${key}`);
    return kv === null ? null : (readBack(kv.value) as ScheduleRecord);
  }

  private ledgerOf(key: string): Ledger {
    const ledger = this.ledgers.get(key) ?? { active: [], requested: new Set(), notified: new Set() };
    this.ledgers.set(key, ledger);
    return ledger;
  }
}
