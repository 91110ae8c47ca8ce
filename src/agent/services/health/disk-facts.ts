/** Reads the files of one instance for its monitor. It reads again only what may have changed. */
import { asClusterError } from '../../../errors.ts';
import { isStopped, readRevisions, specOf } from '../../../guard/service/files.ts';
import { readLocalRollback } from '../../../guard/service/releases/local-rollback-mark.ts';
import { readFloor } from '../../../guard/service/start/floor.ts';
import { asOneProcess } from '../../../guard/service/start/recycling.ts';
import { readSeal } from '../../../guard/service/start/seal.ts';
import { readInstalled } from '../../../guard/trial/trial-view.ts';
import type { Logger } from '../../../ports/logger.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import { readSpec } from '../../../release/service-tree.ts';
import { releasePath } from '../../../release/store.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import type { BesideProcess, ServiceHost, ServiceProcess } from '../../../services/service-host.ts';
import { openTrialOf } from '../commands/hold.ts';
import type { DiskFacts } from './instance-status.ts';

export interface FactsReader {
  /** An unreadable disk gives facts without a manifest, which make the instance unhealthy. Never throws. */
  read(): DiskFacts & { stopped: boolean };
  /** An instance without a site or a process beside `web` looks for them only after this call, or after a start. */
  lookAgain(): void;
}

export function createFactsReader({ host, logger }: { host: ServiceHost; logger: Logger }, name: string): FactsReader {
  const base = host.baseOf(name);
  let installed = '';
  let spec: ServiceSpec | null = null;
  let logged = '';
  let secrets = '';
  let localRollback: string | undefined;
  /** The revision changes only with a trial, and a committed trial has replaced the process. */
  let secretsReadFor: string | null = null;
  let floor: string | undefined;
  let sealed: DiskFacts['sealed'];
  let isUnsure = true;
  let site: DiskFacts['site'];
  let beside: BesideProcess | null = null;
  /** The manifest of the one release that runs but is not installed. */
  let other: { release: string; spec: ServiceSpec | null } | undefined;

  const specOfRunning = (release: string): ServiceSpec | null => {
    if (release === installed) return spec;
    if (other?.release !== release || other.spec === null) other = { release, spec: specOf(base, release) };
    return other.spec;
  };
  const readWeb = (): ServiceProcess | null => {
    const latest = host.process(name);
    return latest && asOneProcess(latest);
  };
  const readProcesses = (): ServiceProcess | null => {
    let process = readWeb();
    const mayDiffer = isUnsure || secretsReadFor !== (process?.incarnation ?? '');
    if (mayDiffer || site !== undefined) site = host.proxy?.site(name) ?? undefined;
    if (mayDiffer || beside !== null) beside = host.beside?.(name) ?? null;
    if (mayDiffer) floor = readFloor(base);
    if (mayDiffer) sealed = readSeal(base);
    isUnsure = false;
    // The two have changed places between the reads.
    if (beside !== null && beside.incarnation === process?.incarnation) process = readWeb();
    // An instance without `web` needs a series of checks too, even if it has nothing to run.
    return process?.idle === 'web' ? { ...process, state: 'running', why: '' } : process;
  };

  return {
    lookAgain() {
      isUnsure = true;
    },
    read() {
      const onTrial = openTrialOf(base) !== null;
      const adopted = host.adoption?.(name) ?? null;
      let process: ServiceProcess | null = null;
      const factsWith = (spec: ServiceSpec | null, stopped: boolean): DiskFacts & { stopped: boolean } => {
        const isOutdated = (one: ServiceProcess): boolean =>
          one.release !== installed || (spec !== null && (one.secrets ?? '') !== secrets);
        const isPrevious = process !== null && isOutdated(process);
        const facts = {
          process,
          installed,
          spec,
          onTrial,
          secrets,
          isPrevious,
          adopted,
          localRollback,
          stopped,
          site,
          floor,
          sealed,
        };
        if (beside === null) return facts;
        const takesOver = isPrevious && spec !== null && beside.state === 'running' && !isOutdated(beside);
        return {
          ...facts,
          beside: { process: beside, spec: specOfRunning(beside.release) },
          switchingFrom: takesOver && process?.slot ? (specOfRunning(process.release) ?? undefined) : undefined,
        };
      };
      try {
        process = readProcesses();
        const now = readInstalled(base) ?? emptyRelease;
        if (now !== installed) [installed, spec] = [now, null];
        if (now !== emptyRelease) spec ??= readSpec(releasePath(base, now));
        const incarnation = process?.incarnation ?? '';
        if (onTrial || secretsReadFor !== incarnation) {
          secrets = readRevisions(base).installed;
          localRollback = readLocalRollback(base, installed);
        }
        secretsReadFor = onTrial ? null : incarnation;
        return factsWith(spec, process === null && spec !== null && isStopped(base));
      } catch (thrown) {
        const { message } = asClusterError(thrown);
        if (message !== logged) logger.warn({ service: name, error: message }, 'cannot read the files of a service');
        logged = message;
        return factsWith(null, false);
      }
    },
  };
}
