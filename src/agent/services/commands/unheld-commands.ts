/** The leader's commands that stop no process of the instance, and so need no host hold. */

import { ClusterError } from '../../../errors.ts';
import { refuseStaleEpoch } from '../../../guard/epoch.ts';
import { findHolders } from '../../../guard/service/data/passwords.ts';
import type { SnapshotTask } from '../../../ports/snapshots.ts';
import type { SecretCommands, SiteCommands } from '../../../services/messages.ts';
import { filesOf } from '../health/monitor.ts';
import { filterPublished } from '../releases/published-files.ts';
import type { HeldRequests } from '../traffic/held-requests.ts';
import { type BuildOrders, type CommandDeps, type CommandParts, createFences, type Handlers } from './commands.ts';
import { withMemberAddresses } from './member-addresses.ts';
import type { MoveRelay } from './move-relay.ts';
import { createRehearsalWatch, digestPaths } from './rehearsals.ts';

export interface SnapshotSupport {
  /** Default: this host relays no data of a move. */
  moves?: Pick<MoveRelay, 'begin'>;
  releases: { awaitRestore?(service: string): void };
}

/** The leader would take what these create for the remains of a removed service, and delete it with their results. */
const tasksWithoutInstance: SnapshotTask['does'][] = [
  'open',
  'list',
  'describe',
  'fetch',
  'fetch-local',
  'swap',
  'survey',
  'receive',
  'discard',
  'discard-database',
];

export function createUnheldCommands(
  deps: CommandDeps & SnapshotSupport,
  {
    announced,
    monitorOf,
    heldRequests,
  }: Pick<CommandParts, 'announced' | 'monitorOf'> & { heldRequests: HeldRequests },
): Handlers<
  | 'startJob'
  | 'stopJob'
  | 'job'
  | 'startRun'
  | 'stopRun'
  | 'run'
  | 'startSnapshotTask'
  | 'stopSnapshotTask'
  | 'snapshotTask'
  | 'digestPaths'
  | 'publishedFiles'
  | 'prepareBuild'
  | 'buildResult'
  | 'member'
  | 'stepDown'
  | 'floor'
  | 'passwords'
  | 'seal'
  | 'unseal'
  | keyof SecretCommands
  | keyof SiteCommands
> {
  const { nodeId, own, host } = deps;
  const { admit, fence } = createFences(deps);
  const rehearsals = createRehearsalWatch(deps);
  const askProxy = async <C extends keyof SiteCommands>(
    service: string,
    command: C,
    epoch: number,
    request: SiteCommands[C]['request'],
  ): Promise<SiteCommands[C]['result']> => {
    await admit(epoch);
    if (host.proxy === undefined) throw new ClusterError('refused', `${nodeId} has no proxy`);
    return announced(service, host.proxy.call(service, command, request));
  };
  const builds = (): BuildOrders => {
    if (deps.builds === undefined) throw new ClusterError('refused', `${nodeId} cannot build`);
    return deps.builds;
  };
  return {
    async site(service, { epoch, site }) {
      const stored = await askProxy(service, 'site', epoch, { site: await withMemberAddresses(site) });
      heldRequests.noteSite(service, site.hold === true);
      return stored;
    },
    shareCertificates: (service, { epoch, publicKey }) => askProxy(service, 'shareCertificates', epoch, { publicKey }),
    peerCertificate: (service, { epoch, peer }) => askProxy(service, 'peerCertificate', epoch, { peer }),
    async startJob(service, { updateId, epoch, kind, release, secrets }) {
      await fence({ updateId, epoch });
      await host.request(service, { verb: 'start-job', updateId, epoch, kind, release, secrets });
      return null;
    },
    // It works without a quorum, and after the deployment has ended.
    async stopJob(service, { updateId, epoch, kind }) {
      refuseStaleEpoch(own, epoch, nodeId);
      await host.request(service, { verb: 'stop-job', updateId, epoch, kind });
      return null;
    },
    async job(service, { updateId, kind }) {
      const status = await host.job(service, updateId, kind);
      const monitor = monitorOf(service);
      monitor?.findings.noteResult(`${updateId} ${kind}`, kind, status);
      const counting = monitor?.baseline.noteJob(kind, status.state);
      if (counting) await counting;
      return status;
    },
    async startRun(service, { epoch, id, schedule, timeoutMs }) {
      await admit(epoch);
      await host.request(service, { verb: 'start-run', id, schedule, timeoutMs: Math.ceil(timeoutMs) });
      return null;
    },
    async stopRun(service, { epoch, id }) {
      refuseStaleEpoch(own, epoch, nodeId);
      await host.request(service, { verb: 'stop-run', id });
      return null;
    },
    async run(service, { id }) {
      const status = await host.run(service, id);
      monitorOf(service)?.findings.noteResult(id, status.outOfMemory ? 'a one-off command' : 'a job', status);
      return status;
    },
    async startSnapshotTask(service, { epoch, id, task }) {
      await admit(epoch);
      if (tasksWithoutInstance.includes(task.does)) deps.releases.awaitRestore?.(service);
      await host.request(service, { verb: 'start-snapshot-task', id, task });
      if (task.does === 'rehearse') rehearsals.begin(service, id);
      deps.moves?.begin(service, id, task);
      return null;
    },
    async stopSnapshotTask(service, { epoch, id }) {
      refuseStaleEpoch(own, epoch, nodeId);
      await host.request(service, { verb: 'stop-snapshot-task', id });
      return null;
    },
    async snapshotTask(service, { id }) {
      rehearsals.noteQuestion(id);
      return (await host.snapshotTask?.(service, id)) ?? { state: 'none' };
    },
    digestPaths: (service, { release, paths }) => digestPaths(host.baseOf(service), release, paths),
    publishedFiles: (service, { release, paths }) => filterPublished(host.baseOf(service), release, paths),
    async shareSnapshotKeys(service, { epoch, keys, publicKey }) {
      await admit(epoch);
      return host.secrets(service, 'shareSnapshotKeys', { keys, publicKey });
    },
    async prepareBuild(service, { epoch, order, secrets }) {
      await admit(epoch);
      await builds().prepare(service, order, secrets);
      return null;
    },
    buildResult: async (service, { id }) => builds().result(service, id),
    async floor(service, { epoch, below }) {
      await admit(epoch);
      await announced(service, host.request(service, { verb: 'floor', below }));
      return null;
    },
    async passwords(service, { epoch, step }) {
      await admit(epoch);
      const files = filesOf(deps, service);
      if (step === 'add') await announced(service, host.request(service, { verb: 'add-passwords' }));
      else if (findHolders(files)?.length === 0)
        await announced(service, host.request(service, { verb: 'withdraw-passwords' }));
      return { holders: findHolders(files) };
    },
    async seal(service, { epoch, move, to }) {
      await admit(epoch);
      await announced(service, host.request(service, { verb: 'seal', move, to }));
      return null;
    },
    async unseal(service, { epoch, move }) {
      await admit(epoch);
      await announced(service, host.request(service, { verb: 'unseal', move }));
      return null;
    },
    async member(service, { release, withOutput }) {
      const absent = { status: null, problem: 'not deployed on this node', caughtUpForMs: 0, behindForMs: 0 };
      const { output, ...report } = (await monitorOf(service)?.member.ask(release)) ?? { ...absent, output: [] };
      return { ...report, ...(withOutput && { output }) };
    },
    async stepDown(service, { updateId, epoch, to, release }) {
      const member = monitorOf(service)?.member;
      const now = await member?.ask(release);
      await fence({ updateId, epoch });
      // A repeated command must not move the leadership again.
      if (now?.status?.leader === false) return { problem: '' };
      return { problem: (await member?.stepDown(to)) ?? 'not deployed on this node' };
    },
    hostKey: (service) => host.secrets(service, 'hostKey', {}),
    async storeSecrets(service, { epoch, sealed }) {
      await admit(epoch);
      return host.secrets(service, 'storeSecrets', { sealed });
    },
    async shareSecrets(service, { epoch, sealed, publicKey }) {
      await admit(epoch);
      return host.secrets(service, 'shareSecrets', { sealed, publicKey });
    },
  };
}
