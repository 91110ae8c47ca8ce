/** Tells the host when a start has become healthy, and has it run the data check on the overlays of an image. */
import { existsSync } from 'node:fs';
import { asClusterError } from '../../../errors.ts';
import { readOverlayData } from '../../../guard/service/data/overlay-data.ts';
import type { InstanceFiles } from '../../../guard/service/ports.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { InstanceFindings } from '../../../ports/conditions.ts';
import type { Logger } from '../../../ports/logger.ts';
import { overlaysOf } from '../../../services/overlays/store.ts';
import type { HealthyStart, ServiceHost, ServiceProcess } from '../../../services/service-host.ts';
import { placesOf } from '../commands/overlay-facts.ts';
import type { InstanceStatus } from '../health/instance-status.ts';

interface OverlayWatchDeps {
  host: Pick<ServiceHost, 'request'>;
  clock: Clock;
  logger: Logger;
}

/** Each check starts a program of root, so the pause grows while the same processes run. A plan has its own check. */
const pauseMs = { first: 2_000, max: 300_000 };
const namedMax = 3;

/** The function takes each observation of the instance, and returns its finding. It never throws. */
export function createOverlayWatch(
  { host, clock, logger }: OverlayWatchDeps,
  name: string,
  files: InstanceFiles,
): (instance: InstanceStatus) => Pick<InstanceFindings, 'overlayData'> {
  /** The starts that were healthy at the latest observation, by incarnation. */
  let healthy = new Set<string>();
  const unreported: HealthyStart[] = [];
  let schedule = { processes: '', pauseMs: pauseMs.first, dueMs: 0 };
  let isAsking = false;
  let finding: Pick<InstanceFindings, 'overlayData'> = {};

  const ask = async (): Promise<void> => {
    isAsking = true;
    const [start] = unreported;
    try {
      await host.request(name, { verb: 'check-overlays', ...(start && { healthy: start }) });
      if (start === undefined) finding = findingOf(files);
    } catch (thrown) {
      logger.warn({ service: name, error: asClusterError(thrown).message }, 'cannot check the overlays for data');
    }
    // Without the report, the start ends after `ready`.
    if (start !== undefined) unreported.shift();
    isAsking = false;
    if (unreported.length > 0) await ask();
  };

  return (instance) => {
    const { spec, process, beside, onTrial } = instance;
    const hasImage = (spec?.image ?? beside?.spec?.image) !== undefined;
    const starts = hasImage ? healthyStartsOf(instance) : [];
    for (const [key, { release, secrets = '' }, onlyWeb] of starts)
      if (!healthy.has(key)) unreported.push({ release, secrets, onlyWeb, wallMs: Date.parse(clock.wallIso()) });
    healthy = new Set(starts.map(([key]) => key));

    const nowMs = clock.nowMs();
    const processes = `${process?.incarnation} ${beside?.process.incarnation} ${onTrial}`;
    if (processes !== schedule.processes)
      schedule = { processes, pauseMs: pauseMs.first, dueMs: nowMs + pauseMs.first };
    const isDue = nowMs >= schedule.dueMs && !onTrial;
    if (isAsking || (!isDue && unreported.length === 0)) return finding;
    if (unreported.length === 0) {
      schedule.pauseMs = Math.min(4 * schedule.pauseMs, pauseMs.max);
      schedule.dueMs = nowMs + schedule.pauseMs;
    }
    if (existsSync(overlaysOf(files.base))) void ask();
    else [unreported.length, finding] = [0, {}];
    return finding;
  };
}

type Start = [key: string, process: Pick<ServiceProcess, 'release' | 'secrets'>, onlyWeb: boolean];

/** The incarnation of an instance changes with each of its processes. */
function healthyStartsOf({ state, process, beside, findings }: InstanceStatus): Start[] {
  const starts: Start[] = [];
  if (process !== null && state === 'healthy') starts.push([process.incarnation, process, false]);
  else if (process !== null && findings.web === 'healthy') starts.push([`web ${process.incarnation}`, process, true]);
  if (beside !== undefined && findings.beside?.state === 'healthy')
    starts.push([beside.process.incarnation, beside.process, true]);
  return starts;
}

function findingOf(files: InstanceFiles): Pick<InstanceFindings, 'overlayData'> {
  const places = placesOf(readOverlayData(files).directories);
  if (places.length === 0) return {};
  return { overlayData: places.slice(0, namedMax).map(({ path }) => path) };
}
