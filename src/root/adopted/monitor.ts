/**
 * Root's monitor of all adopted units of a host. It records their starts and exits, reports bypasses, and tells the
 * daemon who owns a port. A rollback does not depend on it.
 */
import { readdirSync } from 'node:fs';
import { readTextOrNull, writeTextAtomic } from '../../base/files.ts';
import { isServiceName } from '../../base/service-names.ts';
import { isCount } from '../../base/strict-fields.ts';
import { ClusterError } from '../../errors.ts';
import { readProcess } from '../../guard/service/files.ts';
import {
  type AdoptionRecord,
  adoptedFiles,
  isAdopted,
  monitorBeat,
  monitorUnit,
  readAdoption,
} from '../../systemd/adoption-record.ts';
import { eventFile } from '../../systemd/events.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import { ownerOfPort } from '../../systemd/listeners.ts';
import { createHostDisk, type RootLog, rootClock } from '../../systemd/program-ports.ts';
import { servicePaths, servicesOf } from '../../systemd/service-paths.ts';
import { socketsAround } from '../../systemd/unit-processes.ts';
import { readUnit } from '../../systemd/unit-settings.ts';
import { createSystemdGuard, noReleaseWork } from '../service/unit.ts';
import { type Bypass, checkProcess, checkSettings, createHostCopyCheck } from './bypass.ts';
import { followUnit } from './follow.ts';
import { withAdoption } from './guard.ts';
import { noteVariables } from './variables.ts';

/** A finding about a process must last for the same invocation. */
type Finding = Bypass & { invocation?: string };

/** How long a finding must last before it is reported. A new process has no mounts yet, and a command takes its time. */
const confirmMs = { process: 5_000, command: 120_000 };
const findingLengthMax = 400;

export function adoptedNames(host: HostPaths): string[] {
  return readdirSync(servicesOf(host.base)).filter(
    (name) => isServiceName(name) && isAdopted(servicePaths(host, name).base),
  );
}

export function createMonitor(host: HostPaths, log: RootLog) {
  const units = new Map<string, ReturnType<typeof monitorOne>>();
  const of = (name: string) => {
    const record = readAdoption(servicePaths(host, name).base);
    if (record === null) throw new ClusterError('not-found', `${name} is not adopted on this host`);
    const known = units.get(name);
    const one =
      JSON.stringify(known?.record) === JSON.stringify(record) && known ? known : monitorOne(host, name, record, log);
    units.set(name, one);
    return one;
  };
  const forEach = async (work: (one: ReturnType<typeof of>) => Promise<unknown>): Promise<void> => {
    const names = adoptedNames(host);
    for (const name of units.keys()) if (!names.includes(name)) units.delete(name);
    for (const name of names) {
      try {
        await work(of(name));
      } catch (thrown) {
        log(`cannot check ${name}: ${String(thrown)}`);
      }
    }
  };
  return {
    async checkAll(): Promise<void> {
      await forEach((one) => one.check());
      writeTextAtomic(monitorBeat(host), String(rootClock.nowMs()), createHostDisk());
    },
    /** Call it when any unit of the host has started or ended. */
    noticeChange: (unit: string): Promise<void> => forEach(async (one) => one.record.unit === unit && one.check()),
    /** The request is untrusted. Throws ClusterError. */
    async answer(request: unknown): Promise<object> {
      const { service, port } = Object(request) as Record<string, unknown>;
      if (!isServiceName(service) || (port !== undefined && !isCount(port)))
        throw new ClusterError('usage', 'invalid request');
      return port === undefined ? of(service).noteVariables() : of(service).listener(port);
    },
  };
}

function monitorOne(host: HostPaths, name: string, record: AdoptionRecord, log: RootLog) {
  const paths = servicePaths(host, name);
  const guard = withAdoption(createSystemdGuard(host, paths, noReleaseWork));
  const { systemctl, clock, disk } = guard;
  const checkHostCopy = createHostCopyCheck(paths, record);
  let controlGroup = '';
  let suspected = { key: '', sinceMs: 0 };
  // A socket unit waits for a connection, but the cluster expects a running service.
  let startDue = record.sockets.length > 0 && record.phase === 'adopted' && readProcess(guard) === null;
  writeTextAtomic(eventFile(paths.events, 'unit'), `${record.unit}\n`, disk);

  const inspect = async (): Promise<Finding | null> => {
    // The adoption itself records the process that it finds.
    const unit = await (record.phase === 'adopting' ? readUnit(systemctl, record.unit) : followUnit(guard));
    const ofProcess = checkProcess(paths, record, unit);
    return (
      checkSettings(paths, record, unit) ??
      (ofProcess === null ? checkHostCopy() : { ...ofProcess, invocation: unit.InvocationID })
    );
  };

  const unchecked = (thrown: unknown): Finding => {
    log(`cannot check ${name}: ${String(thrown)}`);
    return {
      seen: `cannot check that ${record.unit} runs its release`,
      next: `see journalctl -u ${monitorUnit} on that host`,
    };
  };

  const report = (found: Finding | null): void => {
    const key = JSON.stringify(found);
    if (key !== suspected.key) suspected = { key, sinceMs: clock.nowMs() };
    const waitMs = record.phase === 'adopted' ? confirmMs.process : confirmMs.command;
    if (found !== null && clock.nowMs() - suspected.sinceMs < waitMs) return;
    const text =
      found === null ? '' : `${found.seen}. Next: ${found.next}`.replace(/\p{C}/gu, '?').slice(0, findingLengthMax);
    const file = adoptedFiles(paths).bypassed;
    if (text === (readTextOrNull(file) ?? '')) return;
    writeTextAtomic(file, text, disk);
    log(text || `${record.unit} runs its release again`);
  };

  return {
    record,
    async check(): Promise<void> {
      report(await inspect().catch(unchecked));
      if (!startDue) return;
      startDue = false;
      await systemctl(['start', '--no-block', record.unit]);
    },
    async noteVariables(): Promise<object> {
      noteVariables(guard, await readUnit(systemctl, record.unit));
      return {};
    },
    async listener(port: number): Promise<object> {
      const look = () => {
        const sockets = socketsAround(controlGroup);
        return ownerOfPort(
          sockets.map((one) => ({ ...one, own: one.own || (one.uid === 0 && record.socketPorts.includes(one.port)) })),
          port,
        );
      };
      const seen = look();
      if (controlGroup !== '' && seen.owner !== 'other') return seen;
      // The unit may have moved to another slice.
      controlGroup = (await readUnit(systemctl, record.unit)).ControlGroup || controlGroup;
      return look();
    },
  };
}
