/** The daemon's side of adopted units. It reads root's record, and asks the monitor for what only root can see. */
import { monotonicMs } from '../../base/boot.ts';
import { readOrEmpty } from '../../base/files.ts';
import { asClusterError } from '../../errors.ts';
import type { QueueRequest } from '../../guard/service/requests/host-request.ts';
import type { Adoption } from '../../ports/services.ts';
import { readMembers } from '../../services/assignment.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import type { ServiceHost } from '../../services/service-host.ts';
import type { MonitorRequest } from '../../systemd/adoption-record.ts';
import {
  adoptedFiles,
  isAdopted,
  monitorBeat,
  monitorSocket,
  monitorUnit,
  readAdoption,
  withUnitVariables,
} from '../../systemd/adoption-record.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import { callOnDemand } from '../../systemd/on-demand.ts';
import { servicePaths } from '../../systemd/service-paths.ts';
import { readAnswer } from './helper-client.ts';

const answerMs = 25_000;
/** Many rounds of the monitor. */
const silentMs = 180_000;

export function withAdoptedUnits(
  packaged: ServiceHost & Required<Pick<ServiceHost, 'quorum'>>,
  host: HostPaths,
  send: (name: string, request: QueueRequest) => Promise<unknown>,
): ServiceHost {
  const adopted = (name: string): boolean => isAdopted(packaged.baseOf(name));
  const ask = async <T extends object>(request: MonitorRequest): Promise<T> =>
    readAnswer<T>(await callOnDemand(monitorSocket(host), monitorUnit, request, answerMs));
  /** By service: what root has prepared its check unit for. */
  const prepared = new Map<string, string>();
  const prepareChecks = async (name: string, release: string): Promise<void> => {
    const wanted = JSON.stringify([release, packaged.process(name)?.incarnation, readMembers(packaged.baseOf(name))]);
    if (prepared.get(name) === wanted) return;
    prepared.delete(name);
    await send(name, { verb: 'prepare-checks', release });
    prepared.set(name, wanted);
  };
  return {
    ...packaged,
    async quorum(name, request) {
      if (adopted(name)) await prepareChecks(name, request.release);
      return packaged.quorum(name, request);
    },
    adoption: (name) => (adopted(name) ? describeAdoption(host, name) : null),
    listener: (service, port, replica) =>
      adopted(service) ? ask({ service, port }) : packaged.listener(service, port, replica),
    async facts(service, requires, withData) {
      const facts = await packaged.facts(service, requires, withData);
      if (facts.missing.length === 0 || !adopted(service)) return facts;
      await ask({ service });
      return withUnitVariables(servicePaths(host, service), facts);
    },
  };
}

function describeAdoption(host: HostPaths, name: string): Adoption | null {
  const paths = servicePaths(host, name);
  try {
    const record = readAdoption(paths.base);
    if (record === null) return null;
    const { unit, code, user, asRoot, original } = record;
    const beat = readOrEmpty(monitorBeat(host));
    const bypassed =
      beat && monotonicMs() - Number(beat) > silentMs
        ? `nothing checks that ${unit} runs its release. Next: on that host, run systemctl restart ${monitorUnit}`
        : readOrEmpty(adoptedFiles(paths).bypassed);
    return { unit, code, user, asRoot, original, ...(bypassed && { bypassed }) };
  } catch (thrown) {
    // The cluster must not take it for a service of its own, which it could remove.
    const unknown = { unit: 'unknown.service', code: '', user: '', asRoot: true, original: emptyRelease };
    return { ...unknown, bypassed: asClusterError(thrown).message };
  }
}
