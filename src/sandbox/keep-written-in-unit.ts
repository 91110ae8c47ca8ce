/** What keep-written.ts needs in a unit of an installed host. */

import { writeSync } from 'node:fs';
import { join } from 'node:path';
import { namesIn, orElse, readOrEmpty } from '../base/files.ts';
import { nodePaths } from '../base/paths.ts';
import { viewsInUnit } from '../services/overlays/views.ts';
import { readUnitStart } from '../systemd/events.ts';
import { rootClock } from '../systemd/program-ports.ts';
import { eventsOf, type ServicePaths } from '../systemd/service-paths.ts';
import type { KeepDeps } from './keep-written.ts';

export function keepDepsInUnit(
  paths: ServicePaths,
  { release, unit }: { release: string; unit: string },
  log = writeLine,
): KeepDeps {
  return {
    base: paths.base,
    state: process.env.STATE_DIRECTORY ?? '',
    release,
    clock: rootClock,
    // Root has mounted the copies there.
    treeOf: (from) => join(nodePaths(paths.base).releases, from),
    views: join(viewsInUnit, unit),
    findProcess: (from) => findReplica(paths, from) ?? (hasRun(paths, from) ? 'a command' : undefined),
    log,
  };
}

function writeLine(line: string): void {
  writeSync(2, `${line}\n`);
}

/** systemd has stopped the unit of `web` before this one starts. */
function findReplica(paths: ServicePaths, release: string): string | undefined {
  return namesIn(paths.events).find((name) => {
    const start = orElse(() => readUnitStart(eventsOf(paths, name)), null);
    return start?.release === release && start.exit === null;
  });
}

/** The events of a run do not name its release. A unit sees only the processes of its own user. */
function hasRun({ name }: ServicePaths, release: string): boolean {
  const unit = new RegExp(`/claudecluster-run-\\w+@${name}\\.service`);
  const read = (pid: string, file: string): string => readOrEmpty(`/proc/${pid}/${file}`) ?? '';
  return namesIn('/proc').some(
    (pid) => unit.test(read(pid, 'cgroup')) && read(pid, 'environ').includes(`CLAUDECLUSTER_RELEASE=${release}`),
  );
}
