/**
 * Deploys services on the leader. This file accepts a request, and the numbered folders are the steps that follow.
 *
 * Before any host changes:
 *   1-gather/     asks the store and the hosts for everything that the plan needs
 *   2-preflight/  computes the plan, every reason not to begin, and the initial record (pure)
 *
 * deployer.ts then drives the record, also a former leader's. ../rollout/drive.ts repeats these steps until the end:
 *   3-observe/    gathers the hosts' reports into one plain value
 *   4-plan/       chooses the next step (pure). ../rollout/plan.ts asks plan-host.ts about the hosts in flight, and
 *                 then plan-deployment.ts for staging, a job, the next host or the end
 *   5-record/     writes the step, the reports and the blame to etcd, together with the service's definition
 *   6-execute/    sends the step to the host's daemon. The header of ../agent/services/node.ts continues there
 *
 * Between deployments:
 *   7-reconcile/  brings the hosts back to the definition
 *
 * model/ defines the data that the steps share. Clients get views/ through service-api.ts.
 *
 * The other folders are features. builds/ runs before step 1, rehearsal/ between two plans, quorum/ extends steps 2 to 4,
 * and watch/ may roll back after the end. assignments/, domains/, notifications/, passwords/, schedules/, secrets/ and
 * snapshots/ also work between deployments.
 */

import { createPrefixReader } from '../base/prefix-reader.ts';
import { createQueue } from '../base/queue.ts';
import { checkServiceName, isServiceName } from '../base/service-names.ts';
import { keys } from '../base/store-keys.ts';
import { atLeader } from '../cluster/control/control.ts';
import type { Control } from '../cluster/control/control-api.ts';
import { changeLabels, createLabelReader, withLabels } from '../cluster/members/labels.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import type { CertificatePorts } from '../ports/certificates.ts';
import type { NodeInfo } from '../ports/membership.ts';
import type { RebootPorts } from '../ports/reboots.ts';
import { publicNames } from '../release/parts.ts';
import { createStallLogger } from '../rollout/stalls.ts';
import { matchesPlacement } from '../services/spec.ts';
import { type GatherDeps, gather } from './1-gather/gather.ts';
import { inOneEpoch, startDespiteStall } from './1-gather/only-voter.ts';
import { preflight } from './2-preflight/preflight.ts';
import { recordApproval } from './4-plan/plan-one-way.ts';
import { createServiceJournal, type ServiceJournal } from './5-record/service-journal.ts';
import { storedForm } from './5-record/stored-form.ts';
import { withFormerHosts } from './7-reconcile/former-hosts.ts';
import { recordAdoptions } from './7-reconcile/record-adoptions.ts';
import { createAssignmentReader, usesAssignments } from './assignments/stored.ts';
import { admitBuild, checkLocalBuild, finishBuild } from './builds/builds.ts';
import { createDeployer, type Deployer } from './deployer.ts';
import { servesHttps } from './domains/addresses.ts';
import { createCertificates, type LeaderCertificates } from './domains/certificates/certificates.ts';
import { changeMaintenance } from './domains/maintenance.ts';
import { domainsOf, needsSite } from './domains/rules.ts';
import { createSites } from './domains/sites.ts';
import { viewDomains, withCertificates } from './domains/views.ts';
import { type DeploymentsDeps, isOnline, readMembers, readNodes, summaryOf } from './hosts.ts';
import { manageable, scopeOf } from './model/adopted.ts';
import {
  createDefinitionReader,
  type Definition,
  definitionOp,
  findRelease,
  newDefinition,
  readDefinition,
  unlessRemoved,
} from './model/definition.ts';
import { changePasswords } from './passwords/change.ts';
import { createRebootServices } from './reboot.ts';
import { followRehearsal, startRehearsal } from './rehearsal/rehearsal.ts';
import { scheduleRecordSchema } from './schedules/record.ts';
import { createScheduler, type Scheduler } from './schedules/scheduler.ts';
import { viewHistories } from './schedules/views.ts';
import { readEnvNames } from './secrets/hidden-variables.ts';
import { findRecipients } from './secrets/hosts.ts';
import { newestRevision } from './secrets/renewal.ts';
import { readSecrets, viewSecrets } from './secrets/sets.ts';
import type { DeployPlan, DeployRequest, ServiceControl, ServiceView } from './service-api.ts';
import { storeShownNotes } from './shown-notes.ts';
import type { CallSnapshots, SnapshotAction } from './snapshots/api.ts';
import { createSnapshotCalls } from './snapshots/control.ts';
import { createDueTimes } from './snapshots/due.ts';
import { createMoves, type LeaderMoves } from './snapshots/move/moves.ts';
import { upcomingHostOf } from './snapshots/move/state.ts';
import { createRestores, type LeaderRestores } from './snapshots/restore/restores.ts';
import { createPlanSender } from './snapshots/rounds/send-plans.ts';
import { hostRecordSchema } from './snapshots/stored.ts';
import { findPublishedFiles } from './views/published-files.ts';
import { askMembers } from './views/quorum-view.ts';
import { routeDeployments } from './views/route.ts';
import { readTop } from './views/top.ts';
import { createTrafficViews } from './views/traffic.ts';
import { listServices, showService } from './views/views.ts';
import { wakeHosts } from './wake-hosts.ts';

export interface Deployments {
  control: ServiceControl;
  reboots: Omit<RebootPorts, 'ask'>;
  /** The daemon's loop. While this node is the leader, it drives all deployments, including another leader's. */
  lead(signal: AbortSignal): Promise<void>;
  /** Makes the loop check immediately, for example after a change of leader. */
  wake(): void;
  /** Reports heartbeats of these nodes, or of unknown ones. A running deployment may be waiting for them. */
  hear(nodeIds?: string[]): void;
  /** Returns a `Control` that also accepts the ids of deployments. */
  route(control: Control): Control;
  exists(name: string): Promise<boolean>;
  /** The release that the cluster runs ('' if none), and the online nodes that run `release`, voters first. */
  locate(name: string): Promise<{ current: string; holdersOf(release: string): Promise<NodeInfo[]> }>;
  /** Reports that this node has accepted an upload. Never throws. */
  hearUpload(name: string): void;
  /** Voters may fetch any service's releases, and workers those of the services that they should run (P9). */
  mayFetch(nodeId: string, name: string): Promise<boolean>;
  journalOf(name: string): ServiceJournal;
}

/** Bounds the cache of journals, and the definitions that reports of hosts can create. */
const maxServices = 500;
const maxTombstones = 100;

export function createDeployments(ports: DeploymentsDeps & { certificatePorts: CertificatePorts }): Deployments {
  const { store, raft, clock } = ports;
  const journals = new Map<string, ServiceJournal>();
  const deployers = new Map<string, Deployer>();
  let wakeUp = new AbortController();
  const wake = (): void => wakeUp.abort();

  /** Two claims at the same moment would make one transaction fail, even for different domains. */
  const claims = createQueue();
  const createJournal = (name: string): ServiceJournal => {
    const journal = createServiceJournal(ports, name);
    const create: ServiceJournal['create'] = (record, ...rest) =>
      record.deployment.domains ? claims.run(() => journal.create(record, ...rest)) : journal.create(record, ...rest);
    return { ...journal, create };
  };
  const journalOf = (name: string): ServiceJournal => {
    if (journals.size > maxServices) journals.clear();
    return journals.getOrInsertComputed(name, () => createJournal(checkServiceName(name)));
  };
  const definitions = createDefinitionReader(store);
  const certificates = createCertificates(ports, { deliver: (service, epoch) => sites.deliver(service, epoch) });
  const sites: ReturnType<typeof createSites> = createSites({ ...ports, definitions, certificates });
  const deps: GatherDeps = {
    ...ports,
    journalOf,
    definitions,
    sites,
    labels: createLabelReader(store),
    assignments: createAssignmentReader(store),
    schedules: createPrefixReader(store, keys.schedules, scheduleRecordSchema),
    snapshots: createPrefixReader(store, keys.snapshots, hostRecordSchema),
    snapshotTimes: createDueTimes(),
  };

  const scheduler = createScheduler(deps);

  const deployerOf = (name: string): Deployer =>
    deployers.getOrInsertComputed(name, () => createDeployer(deps, name, wake));

  const startDeployment = (request: DeployRequest) => deployerOf(request.service).start(request);
  const restores = createRestores({ ...deps, certificates, wake, startDeployment });
  const moves = createMoves({ ...deps, certificates, wake, startDeployment });
  const sendPlans = createPlanSender(deps);

  /** One round makes three reads, and one each for labels and schedules, whatever the number of services (P12). */
  const tendAll = async (signal: AbortSignal, kind: 'poll' | undefined): Promise<void> => {
    const [definitions, nodes] = await Promise.all([deps.definitions(), readNodes(deps, kind)]);
    const usesLabels = definitions.some(
      (one) => one.hosts.labels !== undefined || usesAssignments(one) || needsSite(one),
    );
    const members = usesLabels ? withLabels(nodes, await deps.labels()) : nodes;
    const services = servicesOf(definitions, members);
    for (const [name, deployer] of deployers) if (!services.has(name) && deployer.isIdle()) deployers.delete(name);
    if (services.size === 0) return;
    const { epoch, leader } = await raft.leadership();
    // Only the leader of the latest epoch may act (P6).
    if (leader !== deps.selfNodeId) return;
    const newestSurplus =
      definitions
        .flatMap(({ removedAt }) => removedAt ?? [])
        .sort()
        .at(-maxTombstones - 1) ?? '';
    for (const [name, definition] of services) {
      const isSurplus = definition?.removedAt != null && definition.removedAt <= newestSurplus;
      deployerOf(name).tend(definition, { members, epoch, isSurplus }, signal);
    }
    restores.tend(definitions, epoch, signal);
    moves.tend(definitions, members, epoch, signal);
    sites.tend(definitions, members, epoch, signal);
    await scheduler.tend(definitions, members, epoch);
    sendPlans(definitions, members, epoch);
  };

  return {
    control: createServiceControl(deps, { deployerOf, scheduler, certificates, restores, moves, wake }),
    reboots: createRebootServices(deps),
    async lead(signal) {
      const stalls = createStallLogger(deps.logger, 'deployment');
      signal.addEventListener('abort', wake, { once: true });
      while (!signal.aborted) {
        const kind = wakeUp.signal.aborted ? undefined : 'poll';
        wakeUp = new AbortController();
        if (raft.isLeader())
          await tendAll(signal, kind).then(stalls.reset, (thrown) => stalls.report(asClusterError(thrown)));
        const pollMs = Math.max(raft.isLeader() ? 2_000 : 1_000, deps.heartbeatMs);
        const dueInMs = scheduler.dueInMs();
        await (dueInMs < pollMs ? clock.sleep(dueInMs, wakeUp.signal) : clock.sleep(pollMs, wakeUp.signal, 'poll'));
      }
      for (const deployer of deployers.values()) deployer.wake();
    },
    wake,
    hear(nodeIds) {
      for (const deployer of deployers.values()) deployer.hear(nodeIds);
    },
    route: (control) => routeDeployments(deps, control, (name) => deployers.get(name)?.wake()),
    exists: async (name) =>
      isServiceName(name) && unlessRemoved((await readDefinition(store, name)).definition) !== null,
    async locate(name) {
      const definition = unlessRemoved((await readDefinition(store, name)).definition);
      const holdersOf = async (release: string): Promise<NodeInfo[]> =>
        (findRelease(definition, release) === undefined ? [] : await readNodes(deps))
          .filter((node) => isOnline(node) && summaryOf(node, name)?.release === release)
          .sort((one, other) => Number(one.role === 'worker') - Number(other.role === 'worker'));
      return { current: definition?.current ?? '', holdersOf };
    },
    hearUpload: (name) => void wakeHosts(deps, name, 'upload'),
    mayFetch: (nodeId, name) => mayFetch(deps, nodeId, name),
    journalOf,
  };
}

/** Returns the services by name, with null for one that only hosts report. */
function servicesOf(definitions: Definition[], members: NodeInfo[]): Map<string, Definition | null> {
  const services = new Map<string, Definition | null>(definitions.map((one) => [one.name, one]));
  for (const name of members.flatMap((node) => Object.keys(node.services ?? {}))) {
    if (!services.has(name) && services.size < maxServices && isServiceName(name)) services.set(name, null);
  }
  return services;
}

async function mayFetch(deps: GatherDeps, nodeId: string, name: string): Promise<boolean> {
  const node = withLabels(await readNodes(deps), await deps.labels()).find((one) => one.nodeId === nodeId);
  if (node === undefined || !isServiceName(name)) return false;
  if (node.role === 'voter') return true;
  const { definition } = await readDefinition(deps.store, name);
  if (definition?.adopted?.every((host) => host.nodeId !== nodeId)) return false;
  if (definition?.current != null && matchesPlacement(definition.hosts, node)) return true;
  if (upcomingHostOf(definition) === nodeId) return true;
  return definition?.running != null && matchesPlacement(definition.running.hosts, node);
}

/** The plan also says where new domains get their certificates. */
async function planDeployment(
  deps: GatherDeps,
  certificates: LeaderCertificates,
  request: DeployRequest,
): Promise<DeployPlan> {
  const input = await gather(deps, request, null);
  const plan = preflight(input);
  const hasHttps = input.members.some((node) => matchesPlacement(input.hosts, node) && servesHttps(node));
  if (request.action !== 'deploy' || input.domains === undefined || !hasHttps || plan.refusals.length > 0) return plan;
  const unmoved = publicNames(input.domains).filter(
    (name) => !plan.moves?.some(({ domains }) => domains.includes(name)),
  );
  return {
    ...plan,
    notes: [...plan.notes, ...(await certificates.notes(request.service, unmoved))],
  };
}

interface ControlParts {
  deployerOf(name: string): Deployer;
  scheduler: Scheduler;
  restores: LeaderRestores;
  moves: LeaderMoves;
  certificates: LeaderCertificates;
  wake(): void;
}

function createServiceControl(
  deps: GatherDeps,
  { deployerOf, scheduler, certificates, restores, moves, wake }: ControlParts,
): ServiceControl {
  const { store } = deps;
  const asLeader = <T>(work: () => Promise<T>): Promise<T> => atLeader(deps, work);
  /** A deployment right after an adoption must not depend on the next round of the loop. */
  const withAdoptions = <T>(name: string, work: () => Promise<T>): Promise<T> =>
    asLeader(async () => {
      await recordAdoptions(deps, checkServiceName(name), await readNodes(deps));
      return work();
    });
  const existing = async (name: string): Promise<Definition> => {
    const definition = unlessRemoved((await readDefinition(store, checkServiceName(name))).definition);
    if (definition !== null) return definition;
    throw new ClusterError('not-found', `there is no service ${name}`, {
      seen: name,
      next: '`claudecluster services` lists the services',
    });
  };
  const domains: ServiceControl['domains'] = async () =>
    viewDomains(...(await Promise.all([deps.definitions(), readMembers(deps), certificates.view()])));
  const snapshotCalls: Record<SnapshotAction, unknown> = {
    ...createSnapshotCalls(deps, existing, wake),
    ...restores.calls,
    ...moves.calls,
  };
  const traffic = createTrafficViews(deps);
  const hasUrls = ({ urls = [] }: ServiceView): boolean => urls.length > 0;
  return {
    async list() {
      const views = await listServices(deps);
      if (!views.some(hasUrls)) return views.map(withFormerHosts);
      const all = await domains();
      return views.map((view) => withFormerHosts(withCertificates(view, all)));
    },
    async show(name) {
      const view = await showService(deps, await existing(name));
      return withFormerHosts(hasUrls(view) ? withCertificates(view, await domains()) : view);
    },
    traffic: async (name) => traffic(name === undefined ? undefined : (await existing(name)).name),
    async top(request) {
      if (request.service !== undefined) await existing(request.service);
      return readTop(deps, request);
    },
    askMembers: (name) =>
      asLeader(async () => askMembers(deps, await existing(name), await deps.journalOf(name).current())),
    publishedFiles: (request) => asLeader(() => findPublishedFiles(deps, request)),
    async create(name, by) {
      for (;;) {
        const { definition, unchanged } = await readDefinition(store, checkServiceName(name));
        if (unlessRemoved(definition) !== null) return;
        const created = { ...newDefinition(name, by, definition), running: definition?.running ?? null };
        if ((await store.txn([unchanged], [definitionOp(created)])) > 0) return;
      }
    },
    admitBuild(request) {
      // A `build` would outlast the programs, and needs their memory. Its host starts them when it packs.
      if (request.recipe.script === undefined) void wakeHosts(deps, request.spec.name, 'admission');
      return withAdoptions(request.spec.name, () => inOneEpoch(deps, () => admitBuild(deps, request)));
    },
    checkLocalBuild: (request) =>
      withAdoptions(request.spec.name, () => asLeader(() => checkLocalBuild(deps, request))),
    finishBuild: (build) => asLeader(() => finishBuild(deps, build)),
    plan: (request) =>
      withAdoptions(request.service, () => inOneEpoch(deps, () => planDeployment(deps, certificates, request))),
    startRehearsal: (request) => asLeader(() => startRehearsal(deps, request)),
    followRehearsal: (ref) => asLeader(() => followRehearsal(deps, ref)),
    start: (request) =>
      startDespiteStall(deps, request.service, (beforeWrite) =>
        withAdoptions(request.service, () => deployerOf(request.service).start(request, beforeWrite)),
      ).then(storedForm),
    async approve({ service, updateId, by }) {
      const { name } = await existing(service);
      const record = await deps.journalOf(name).request(updateId, (now) => recordApproval(now, by));
      deployerOf(name).wake();
      return storedForm(record);
    },
    staging: (name) => asLeader(async () => (await existing(name)).running && deployerOf(name).staging()),
    secrets: async (name) => viewSecrets(await readSecrets(store, name, newestRevision(await existing(name)))),
    envNames: async (name) => readEnvNames(deps, await existing(name)),
    shownNotes: async (name) => unlessRemoved((await readDefinition(store, name)).definition)?.shownNotes ?? [],
    setShownNotes: (notes) => asLeader(() => storeShownNotes(deps, notes)),
    recipients: (name, hosts = { names: [], roles: [] }) =>
      asLeader(async () => {
        const { definition } = await readDefinition(store, checkServiceName(name));
        const placement = definition?.current == null ? hosts : definition.hosts;
        const members = await readMembers(deps);
        const matching = members.filter((node) => matchesPlacement(placement, node));
        // A service that has lost the hosts of its data starts anew, and may need its secrets for that.
        const isLost = placement.byData && matching.length === 0;
        const placed = isLost ? members.filter((node) => matchesPlacement(hosts, node)) : matching;
        return findRecipients(deps, name, definition === null ? placed : manageable(scopeOf(definition), placed));
      }),
    schedules: async (name) => viewHistories(deps, await existing(name)),
    changeSchedule: (request) =>
      asLeader(async () => scheduler.change(await existing(request.service), request).finally(wake)),
    domains,
    changeDomains: (change) =>
      asLeader(async () => {
        if (change.do === 'renew' && !domainsOf(await existing(change.service)).includes(change.domain)) {
          const next = '`claudecluster domains` lists the domains';
          throw new ClusterError('not-found', `${change.service} has no domain ${change.domain}`, { next });
        }
        await certificates.change(change, (await deps.raft.leadership()).epoch).finally(wake);
      }),
    changeMaintenance: (request) => asLeader(() => changeMaintenance(deps, request, existing)),
    changePasswords: ({ service, step }) => asLeader(async () => changePasswords(deps, await existing(service), step)),
    snapshots: (request) => asLeader(() => (snapshotCalls[request.action] as CallSnapshots)(request)),
    labels: async () => Object.fromEntries(await deps.labels()),
    label: (nodeId, changes) => changeLabels(store, nodeId, changes).finally(wake),
  };
}
