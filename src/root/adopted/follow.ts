/** Records the starts and exits of an adopted unit from outside, in the files of ../../systemd/events.ts. */
import { existsSync, readlinkSync, rmSync } from 'node:fs';
import { constants } from 'node:os';
import { basename } from 'node:path';
import { isBuildHash } from '../../base/build-hash.ts';
import { orElse, readTextOrNull, writeTextAtomic } from '../../base/files.ts';
import { afterExit, type ServiceExit } from '../../guard/service/start/exit.ts';
import { readInstalled } from '../../guard/trial/trial-view.ts';
import { adoptedFiles } from '../../systemd/adoption-record.ts';
import { eventFile, readUnitStart } from '../../systemd/events.ts';
import { createJournalReader } from '../../systemd/journal.ts';
import { isLive, readUnit, type UnitSettings } from '../../systemd/unit-settings.ts';
import { type SystemdGuard, withProcessLock } from '../service/unit.ts';

/** The id of systemd's message "Stopping …", which only a stop job writes. */
const stoppingMessage = 'de5b426a63be47a7b6ac3eaac82e2f6f';
const journalTimeoutMs = 1_500;

function hadStopJob(invocation: string): boolean {
  const matches = ['_PID=1', `MESSAGE_ID=${stoppingMessage}`, `INVOCATION_ID=${invocation}`];
  const read = createJournalReader(journalTimeoutMs);
  return orElse(() => read({ matches, reverse: true, count: 1 }).entries.length > 0, false);
}

/**
 * Brings the files up to date, and returns the unit as it is now. The guard, the watcher and the monitor may call it at
 * the same time. Throws ClusterError 'service-manager', or errno errors.
 */
export async function followUnit(guard: SystemdGuard, wasStopped = hadStopJob): Promise<UnitSettings> {
  const { seen } = adoptedFiles(guard.paths);
  for (;;) {
    const before = readTextOrNull(seen);
    const unit = await readUnit(guard.systemctl, guard.units.service);
    const isNew = unit.InvocationID !== '' && unit.InvocationID !== before;
    if (!isNew && (isLive(unit) || readUnitStart(guard.paths.events)?.exit !== null)) return unit;
    const recorded = await withProcessLock(guard, () => {
      // Another caller may have seen a later state.
      if (readTextOrNull(seen) !== before) return false;
      if (isNew) recordStart(guard, unit.InvocationID);
      if (!isLive(unit)) recordExit(guard, unit, wasStopped);
      return true;
    });
    if (recorded) return unit;
  }
}

function recordStart(guard: SystemdGuard, invocation: string): void {
  const { paths, disk, base } = guard;
  const { seen, view } = adoptedFiles(paths);
  let [incarnation, release] = (readTextOrNull(eventFile(paths.events, 'plan')) ?? '').split(' ');
  if (!isBuildHash(release)) {
    // It started without the guard, so the process in the guard's record has ended.
    afterExit(guard, { how: 'by-hand', exitCode: null, signal: null });
    [incarnation, release] = [
      invocation,
      existsSync(view) ? basename(readlinkSync(view)) : (readInstalled(base) ?? ''),
    ];
  }
  writeTextAtomic(eventFile(paths.events, 'started'), `${invocation} ${incarnation} ${release} -\n`, disk);
  writeTextAtomic(seen, invocation, disk);
  rmSync(eventFile(paths.events, 'plan'), { force: true });
}

function recordExit(guard: SystemdGuard, unit: UnitSettings, wasStopped: (invocation: string) => boolean): void {
  const { events } = guard.paths;
  const start = readUnitStart(events);
  if (start?.exit !== null) return;
  const requested = existsSync(eventFile(events, 'requested'));
  const how: ServiceExit['how'] = requested ? 'requested' : wasStopped(start.invocation) ? 'by-hand' : 'itself';
  writeTextAtomic(
    eventFile(events, 'ended'),
    `${start.invocation} ${how} ${unit.Result} ${statusOf(unit)}\n`,
    guard.disk,
  );
  const exit = readUnitStart(events)?.exit;
  if (exit) afterExit(guard, exit);
}

/** As systemd's EXIT_CODE and EXIT_STATUS. A start can fail before it has a main process. */
function statusOf({ ExecMainCode, ExecMainStatus, commands }: UnitSettings): string {
  const main = { code: ['-', 'exited', 'killed', 'dumped'][Number(ExecMainCode)], status: Number(ExecMainStatus) };
  const failed = commands.find(
    ({ setting, flags, status }) =>
      setting.startsWith('ExecStart') && status !== 0 && !flags.includes('ignore-failure'),
  );
  const { code, status } = failed ?? main;
  const signal = Object.entries(constants.signals).find(([, number]) => number === status)?.[0];
  return `${code} ${code === 'exited' ? status : (signal?.slice(3) ?? status)}`;
}
