/** Reads the counters of all units of an installed host from their control groups. It needs no root and no controller. */

import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { entriesIn, orElse, readOrEmpty } from '../../base/files.ts';
import { isServiceName } from '../../base/service-names.ts';
import type { PressureResource } from '../../ports/conditions.ts';
import { webProcess } from '../../ports/services.ts';
import { backgroundProcesses } from '../../ports/top.ts';
import { processOf } from '../../services/log-sources.ts';
import { sharedUsageBytes, usageOf } from '../../services/process-tracking.ts';
import type { ProcessCounters } from '../../services/service-host.ts';
import { countLockWaits } from '../../services/top/lock-waits.ts';
import { proxyUnits } from '../../systemd/service-paths.ts';
import { processesOf } from '../../systemd/unit-processes.ts';

type Owner = Pick<ProcessCounters, 'service' | 'process'>;

/** A host with cgroup v1 has the second. */
const roots = ['/sys/fs/cgroup', '/sys/fs/cgroup/unified'];
const findRoot = (): string | undefined => roots.find((dir) => existsSync(join(dir, 'cgroup.controllers')));

/** By the part of a unit's name between "claudecluster-" and "@". No process of a manifest has parentheses. */
const kinds: [RegExp, string][] = [
  [/^service$/, webProcess],
  [/^postgres$/, 'postgres'],
  [/^redis$/, 'redis'],
  [/^(job|run-.*)$/, '(jobs)'],
  [/^check(-.*)?$/, '(checks)'],
  [/^build(-[0-9a-f]+)?$/, backgroundProcesses.builds],
  [/^(snapshot|restic|rounds)$/, backgroundProcesses.snapshots],
];

/** @param adopted the service of each adopted unit */
export function ownerOf(unit: string, adopted: Map<string, string>): Owner {
  const [, kind = '', service = ''] = /^claudecluster-(.+)@([^:.]+)/.exec(unit) ?? [];
  const process = kind.startsWith('process-')
    ? processOf(kind.slice('process-'.length))
    : kinds.find(([pattern]) => pattern.test(kind))?.[1];
  const adopter = adopted.get(unit);
  if (adopter !== undefined) return { service: adopter, process: webProcess };
  if (process !== undefined && isServiceName(service)) return { service, process };
  if (unit === proxyUnits.service || unit === proxyUnits.assets) return { process: 'proxy' };
  if (unit.startsWith('claudecluster')) return { process: 'claudecluster' };
  // The instances of a template, and the scopes of containers, have names that never return.
  return { process: unit.replace(/(@.*|-[0-9a-f]{16,})(?=\.\w+$)/, '') };
}

/** The total of one line of a pressure file, ms. 'some': at least one process waited. 'full': all that could run did. */
function waitedMsIn(file: string, line: 'some' | 'full'): number | undefined {
  const micros = new RegExp(`^${line} .*total=(\\d+)`, 'm').exec(readOrEmpty(file) ?? '')?.[1];
  return micros === undefined ? undefined : Number(micros) / 1_000;
}

/** Returns undefined if the kernel does not measure that. */
export function readWaits(): Record<PressureResource, number> | undefined {
  const root = findRoot() ?? '/nonexistent';
  const cpu = waitedMsIn(join(root, 'cpu.pressure'), 'some');
  const memory = waitedMsIn(join(root, 'memory.pressure'), 'full') ?? 0;
  const disk = waitedMsIn(join(root, 'io.pressure'), 'full') ?? 0;
  return cpu === undefined ? undefined : { cpu, memory, disk };
}

/** All sessions of users count as one. */
function unitsIn(root: string, slice: string): string[] {
  const groups = entriesIn(join(root, slice)).filter((entry) => entry.isDirectory());
  return groups.flatMap(({ name }) =>
    name.endsWith('.slice') && name !== 'user.slice' ? unitsIn(root, join(slice, name)) : join(slice, name),
  );
}

/** See `ServiceHost.processCounters`. */
export function readUnitCounters(adopted: Map<string, string>, root = findRoot()): ProcessCounters[] {
  if (root === undefined) return [];
  return unitsIn(root, '').flatMap((group) => {
    const pids = processesOf(group).map(Number);
    const cpuMicros = /^usage_usec (\d+)/.exec(
      pids.length === 0 ? '' : (readOrEmpty(join(root, group, 'cpu.stat')) ?? ''),
    );
    // A restart makes a new group, whose counters begin at 0.
    const id = cpuMicros && orElse(() => String(statSync(join(root, group)).ino), null);
    if (cpuMicros === null || id === null) return [];
    const owner = ownerOf(group.slice(group.lastIndexOf('/') + 1), adopted);
    const isPostgres = owner.process === 'postgres';
    return {
      id,
      ...owner,
      cpuMs: Number(cpuMicros[1]) / 1_000,
      memoryBytes: isPostgres ? sharedUsageBytes(pids) : usageOf(pids.map((pid) => ({ pid }))).usedBytes,
      diskWaitMs: waitedMsIn(join(root, group, 'io.pressure'), 'some') ?? 0,
      ...(isPostgres && { lockWaits: countLockWaits(pids) }),
    };
  });
}
