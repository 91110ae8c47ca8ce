/** The story of a seed: the services at its start, and the requests of their users. */
import { keys } from '../../src/base/store-keys.ts';
import { generationOfEpoch } from '../../src/cluster/complete-recovery.ts';
import { asKnownRelease, type Definition, newDefinition } from '../../src/deploy/model/definition.ts';
import { defaultTiming } from '../../src/deploy/model/task-rules.ts';
import type { DeployRequest, SecretsChange, ServiceControl } from '../../src/deploy/service-api.ts';
import type { Placement } from '../../src/ports/services.ts';
import { sealSecret } from '../../src/services/secrets/seal.ts';
import { matchesPlacement } from '../../src/services/spec.ts';
import { textOf } from '../world/texts.ts';
import {
  type Access,
  type Flaw,
  type Parts,
  pickAccess,
  pickFailing,
  pickNeeds,
  pickParts,
  pickVerdicts,
  type Release,
  type ReleaseFiles,
  releaseFiles,
  timing,
} from './applications.ts';
import { isOverlapping } from './check-overlap.ts';
import { newPassword } from './check-secrets.ts';
import { pickInnerServer } from './inner-port.ts';
import { actAsOperator, memberFlaws, pickMemberOptions, pickStateful } from './story-stateful.ts';
import type { Daemon, Host, UserRequest, World } from './types.ts';
import { atLeader, controlDeployment, pause } from './user.ts';

const flaws: Flaw[] = ['crashes', 'hangs', 'never listens', 'healthy, then dead', 'healthy, then failing'];
export const everywhere: Placement = { names: [], roles: [] };
const inZone = (zone: string): Placement => ({ ...everywhere, labels: [{ zone }] });

/** @param act what the user of each service does */
export function startStory(world: World, act = actAsUser): void {
  const { random, hosts, services, features } = world;
  if (features.labels) planLabels(world);
  if (features.processes) planTiers(world);
  if (features.schedules) planJobCommands(world);
  for (const service of services) if (random.chance(0.85)) pickHistory(world, service);
  for (const host of hosts) {
    host.boot();
    host.startDaemon();
  }
  world.after(10, () => world.elect());
  for (const service of services) {
    if (features.oneWay) void actAsOperator(world, service);
    world.finishAfter(
      // Some deployments meet the second due time, when the runs of the first may still last.
      features.schedules && random.chance(0.25)
        ? random.int(56_000, 63_000)
        : random.int(20, 200) +
            (features.quorum > 0 ? 700 : 0) +
            (features.domains ? random.pick([0, 600, 600, features.errors ? 3_000 : 600]) : 0),
      () => void act(world, service),
    );
  }
}

/** An operator moves a host or two between zones, during a deployment or after it. */
function planLabels(world: World): void {
  const { random, hosts, store } = world;
  const zones = new Map(hosts.map(({ id }, at) => [id, at === 0 ? 'a' : random.pick(['a', 'b'])]));
  for (const [id, zone] of zones) {
    store.put(keys.member(id), '{}');
    store.put(keys.labelsOf(id), JSON.stringify({ zone }));
  }
  for (let left = random.int(1, 2); left > 0; left -= 1) {
    const { id } = random.pick(hosts);
    const zone = zones.get(id) === 'a' ? random.pick(['b', null]) : 'a';
    zones.set(id, zone ?? '');
    askAfter(world, random.int(20, 2_500), `label ${id} zone=${zone}`, (control) => control.label(id, { zone }));
  }
}

/** The run does not end before the leader has answered. */
function askAfter(world: World, ms: number, what: string, ask: (control: ServiceControl) => Promise<unknown>): void {
  world.unfinished += 1;
  world.after(ms, async () => {
    await atLeader(world, what, ({ deployments }) => ask(deployments.control));
    world.unfinished -= 1;
  });
}

/** The label `tier` selects the hosts of single processes. */
function planTiers({ random, hosts, store }: World): void {
  for (const host of hosts) {
    store.put(keys.member(host.id), '{}');
    const labels = { ...host.asMember().labels, tier: host === hosts[0] || random.chance(0.7) ? 'jobs' : 'web' };
    store.put(keys.labelsOf(host.id), JSON.stringify(labels));
  }
}

export function changeTier(host: Host): void {
  const tier = host.asMember().labels.tier === 'jobs' ? 'web' : 'jobs';
  askAfter(host.world, 0, `label ${host.id} tier=${tier}`, (control) => control.label(host.id, { tier }));
}

/** A user runs a schedule now, or pauses and resumes it. */
function planJobCommands(world: World): void {
  const { random, services, store } = world;
  store.put(keys.notices.state, JSON.stringify({ next: 1, update: { id: '', after: 0, ended: true }, told: {} }));
  if (random.chance(0.7)) return;
  const request = { service: random.pick(services), schedule: 'cleanup', by: 'user' };
  let ms = 0;
  for (const action of random.pick([['run'], ['run', 'run'], ['pause', 'resume'], ['pause', 'run']] as const)) {
    ms += random.int(100, random.pick([3_000, 65_000]));
    const asked = { ...request, action, ...(action === 'run' && { id: random.hex(8) }) };
    askAfter(world, ms, `jobs ${action} ${request.service}`, (control) => control.changeSchedule(asked));
  }
}

/** Most releases have the processes and schedules of the one before them. */
function nextParts({ random, features, releases }: World, name: string): Parts {
  if (!features.processes && !features.schedules) return {};
  const before = [...releases.values()].findLast(({ spec }) => spec.name === name);
  return before === undefined || random.chance(0.3) ? pickParts(random, features) : before.parts;
}

/** Most releases are reached in the same way as the one before them. */
function nextAccess({ random, features, releases }: World, name: string): Access {
  if (!features.domains) return {};
  const before = [...releases.values()].findLast(({ spec }) => spec.name === name);
  return before === undefined || random.chance(0.2) ? pickAccess(random, name, features) : before.access;
}

/** Only a check finds a replica that fails without an exit. */
function placeFlaw({ random }: World, { spec }: ReleaseFiles, flaw: Flaw | null): Pick<Release, 'flaw' | 'flawIn'> {
  if (spec.processes === undefined) return { flaw: spec.run.length > 0 ? flaw : null, flawIn: 'web' };
  if (spec.run.length > 0 && random.chance(0.3)) return { flaw, flawIn: 'web' };
  const [flawIn, { health }] = random.pick(Object.entries(spec.processes));
  const exits = flaw === null || health.kind === 'exec' || flaw === 'healthy, then dead';
  return { flaw: exits ? flaw : 'crashes', flawIn };
}

export function newRelease(world: World, name: string, label: string, hosts: Placement, flaw: Flaw | null): Release {
  const { random, features } = world;
  const jobs = features.jobs && {
    ...(random.chance(0.9) && { releaseCommand: ['migrate'] }),
    ...(random.chance(0.4) && { afterCommand: ['clean'] }),
  };
  const usualSoakMs = features.sharedTrials ? 1_200 : timing.soakMs;
  const soakMs = features.busy
    ? random.pick([timing.soakMs, 1_200, 8_000, 8_000])
    : random.chance(0.1)
      ? 1_200
      : usualSoakMs;
  const parts = nextParts(world, name);
  const access = nextAccess(world, name);
  // Only the leader marks a placement, when it binds a service to its database.
  const { byData: _, ...placement } = hosts;
  const files = releaseFiles({
    name,
    version: label,
    hosts: placement,
    soakMs,
    atOnce: random.pick([1, 1, 2]),
    ...features.balancer,
    ...jobs,
    ...parts,
    ...access,
    ...(features.assets && access.domain && { assets: { '/assets': 'assets' } }),
    ...(features.errors && pickVerdicts(random, access, features)),
    ...pickStateful(world, name, label),
    ...(features.surroundings && { database: 'postgres' }),
    ...(features.defaultTimes && { readyMs: defaultTiming.readyMs, soakMs: defaultTiming.soakMs }),
  });
  const { version, oneWay, quorum } = files.spec;
  const onlyOn = random.chance(0.4) ? random.pick(world.hosts).id : null;
  const slowness = { slowToStop: random.chance(0.06), slowReplicas: features.processes && random.chance(0.3) };
  const release: Release = { ...files, parts, access, ...placeFlaw(world, files, flaw), onlyOn, ...slowness };
  if (features.surroundings) Object.assign(release, pickNeeds(random, release));
  if (features.innerPort) release.innerServer = pickInnerServer(random);
  if (features.innerPort) world.trace.line(`${name} ${version}, inner server: ${release.innerServer}`);
  world.releases.set(release.hash, release);
  const where = hosts.labels?.[0]?.zone ?? `${hosts.names}${hosts.roles}`;
  world.trace.line(`${name} ${version} for [${where}]: ${flaw ?? 'good'} on ${onlyOn ?? 'all'}`);
  if (parts.v === 2) world.trace.line(`${name} ${version}, flawed in ${release.flawIn}: ${JSON.stringify(parts)}`);
  if (features.domains) world.trace.line(`${name} ${version}, atOnce ${files.spec.atOnce}: ${JSON.stringify(access)}`);
  if (features.oneWay || features.quorum > 0)
    world.trace.line(`${name} ${version}: ${JSON.stringify({ oneWay, quorum })}`);
  return release;
}

const pickFlaw = ({ random, features }: World): Flaw =>
  features.unattendedTrial
    ? random.pick(['hangs', 'healthy, then failing', 'healthy, then failing'])
    : random.pick(features.quorum > 0 ? [...flaws, ...memberFlaws] : flaws);

function pickPlacement({ random, hosts, features }: World): Placement {
  if (features.labels) return inZone(random.pick(['a', 'b']));
  if (random.chance(0.2)) return { names: [], roles: [random.pick(hosts).role] };
  return { names: hosts.filter(() => random.chance(0.5)).map(({ id }) => id), roles: [] };
}

function pickHistory(world: World, service: string): void {
  const { random } = world;
  const hosts = world.features.labels ? inZone('a') : random.chance(0.25) ? pickPlacement(world) : everywhere;
  const previous = newRelease(world, service, 'v1', hosts, null);
  const current = newRelease(world, service, 'v2', hosts, random.chance(0.1) ? pickFlaw(world) : null);
  const hasJustJoined =
    world.hosts.length === 4 && hosts === everywhere && world.features.quorum === 0 && random.chance(0.5);
  provision(world, previous, current, hasJustJoined ? { joined: 'n4' } : {});
}

/** Prepares the state after two deployments. The host `joined` has missed them. `hosts` defaults to the manifest's. */
export function provision(
  world: World,
  previous: Release,
  current: Release,
  { joined, hosts = current.spec.hosts }: { joined?: string; hosts?: Placement } = {},
): void {
  const { name: service } = current.spec;
  for (const host of world.hosts)
    if (host.id !== joined && matchesPlacement(hosts, host.asMember()))
      host.instance(service).provision(previous, current);
  world.jobs.migrated.add(previous.hash).add(current.hash);
  const definition: Definition = {
    ...newDefinition(service, 'user', null),
    current: current.hash,
    previous: previous.hash,
    releases: [current, previous].map(asKnownRelease),
    hosts,
    ...(current.spec.domain && { domains: current.spec.domain }),
    installedOn: world.hosts.filter((host) => matchesPlacement(hosts, host.asMember())).map(({ id }) => id),
    generation: generationOfEpoch(1),
  };
  world.store.put(keys.definition(service), textOf(definition));
}

async function actAsUser(world: World, service: string): Promise<void> {
  const { random, features, services } = world;
  const asksTwice = random.chance((features.secrets || features.oneWay ? 0.6 : 0.3) / services.length);
  world.unfinished += 1;
  if (world.features.quorum > 0 || world.features.oneWay) {
    world.reach('request', random.pick(world.instancesOf(service)));
    await pause(world, 50);
  }
  if (world.features.snapshots) await world.snapshots.setUp(service);
  const first = pickRequest(world, service, null);
  const missesHost = world.features.snapshots && first.action === 'remove' && random.chance(0.3);
  if (missesHost) {
    world.hasNoFaults = false;
    void random.pick(world.hosts).reboot('power cut', 30_000);
  }
  const sent = send(world, first);
  const isRace = asksTwice && random.chance(0.15);
  if (isRace) await pause(world, random.pick([0, 10, 500]));
  else {
    await sent;
    await steer(world, first);
  }
  if (!isRace && (asksTwice || first.action === 'stop'))
    while (world.checker.running.has(service)) await pause(world, 300);
  if (asksTwice || (first.action === 'stop' && random.chance(0.6))) {
    const second = pickRequest(world, service, first);
    await Promise.all([sent, send(world, second)]);
    await steer(world, second);
  }
  if (world.features.jobs) await answerQuestion(world, service);
  // The leader cleans that host some time after its return.
  if (missesHost) await pause(world, 45_000);
  world.unfinished -= 1;
}

/** After a `releaseCommand` with an unknown result, a pipeline may retry before the operator answers. */
async function answerQuestion(world: World, service: string): Promise<void> {
  const { random, checker } = world;
  while (checker.running.has(service)) await pause(world, 300);
  const stopped = checker.ended.findLast(
    (one) => one.service === service && one.deployment?.jobs?.releaseCommand?.state === 'unknown',
  );
  if (stopped === undefined) return;
  const request = { service, by: 'user', isOperator: true, action: 'deploy' } as const;
  if (random.chance(0.5)) await send(world, { ...request, release: stopped.target.buildHash });
  await send(world, { ...request, options: { answer: random.pick(['done', 'again'] as const) } });
}

function pickRequest(world: World, service: string, before: UserRequest | null): UserRequest {
  const { random, features } = world;
  const definition = world.definition(service);
  const request = { service, by: 'user', isOperator: true };
  if (features.rollback && definition !== null && before === null) return { ...request, action: 'rollback' };
  if ((features.watch || features.brokenMigration) && before === null) {
    const release = newRelease(world, service, 'v3', everywhere, null);
    return {
      ...request,
      action: 'deploy',
      release: release.hash,
      options: (features.watch && planErrors(world, release)) || {},
    };
  }
  if (features.secrets && random.chance(before === null ? 0.8 : 0.35)) {
    if (before?.action === 'secrets' && random.chance(0.2)) return { ...request, action: 'secrets' };
    return { ...request, action: 'secrets', password: newPassword(world.checker.requests.size, random.chance(0.25)) };
  }
  if (definition?.snapshots && random.chance(0.25)) return { ...request, action: 'remove' };
  if (before?.action === 'stop' && random.chance(0.5)) return { ...request, action: 'start' };
  if (before?.action === 'deploy' && random.chance(0.35)) return { ...before, options: { again: random.chance(0.5) } };
  if (definition !== null && features.processes && random.chance(0.1))
    return { ...request, action: 'restart', options: { process: random.pick(['web', 'worker', 'beat']) } };
  if (features.oneWay && before !== null && random.chance(0.4))
    return { ...request, action: random.pick(['rollback', 'rollback', 'restart']) };
  if (definition !== null && random.chance(features.errors || features.oneWay ? 0.1 : 0.3))
    return { ...request, action: random.pick(['rollback', 'restart', 'stop', 'remove']) };
  const hosts = random.chance(0.2) ? pickPlacement(world) : (definition?.hosts ?? everywhere);
  const release = newRelease(
    world,
    service,
    before === null ? 'v3' : 'v4',
    hosts,
    random.chance(features.errors ? 0.1 : 0.35) ? pickFlaw(world) : null,
  );
  const canary = random.chance(features.domains ? 0.15 : 0.08) ? { canary: true, canaryMs: random.pick([0, 500]) } : {};
  const forErrors = features.errors ? planErrors(world, release) : {};
  return {
    ...request,
    action: 'deploy',
    release: release.hash,
    options: {
      ...(forErrors?.canaryShare === undefined && canary),
      onFailure: random.chance(0.2) ? 'abort' : 'revert',
      ...forErrors,
    },
  };
}

/** Decides whether the release fails requests, and returns the options that concern them. */
function planErrors({ random, trace, features }: World, release: Release): DeployRequest['options'] {
  const { name, version, soakMs, errors, watchMs } = release.spec;
  if (release.flaw === null) Object.assign(release, pickFailing(random, release.spec, features));
  trace.line(`${name} ${version}: ${JSON.stringify({ failing: release.failing, soakMs, errors, watchMs })}`);
  const hasShare = isOverlapping(release) && random.chance(0.4);
  return {
    ...(hasShare && { canaryShare: random.pick([10, 50]), canaryMs: random.pick([0, 500, 5_000]) }),
    ...(random.chance(0.12) && { ignoreErrors: true }),
  };
}

async function sealChange(
  { deployments }: Daemon,
  service: string,
  password: string | undefined,
): Promise<SecretsChange> {
  if (password === undefined) return { set: [], remove: ['PASSWORD'] };
  const publicKeys = (await deployments.control.recipients(service)).map(({ publicKey }) => publicKey);
  // In a large cluster most hosts are no recipients. Here the third and fourth are not.
  return { set: [sealSecret(service, 'PASSWORD', password, publicKeys.slice(0, 2))], remove: [] };
}

export function send(world: World, picked: UserRequest): Promise<void> {
  const asked = pickMemberOptions(world, picked);
  const { password, ...request } = { ...asked, by: `user ${world.checker.requests.size}` };
  world.checker.requests.set(request.by, asked);
  const { service, action, release, options } = request;
  if (options?.again && release !== undefined) world.checker.forgiven.add(release);
  return atLeader(world, `${action} ${service} ${password ?? JSON.stringify(options ?? {})}`, async (leader) => {
    if (release !== undefined) {
      leader.uploads.set(service, world.sched.now());
      if (world.copies === 'damaged') {
        world.reach('upload', leader.host.instance(service));
        await world.sched.later(leader.proc, 50, () => {});
      }
      await leader.host.instance(service).request(leader.proc, { verb: 'import', release });
      leader.node.rescan();
    }
    if (action === 'secrets') request.secrets = await sealChange(leader, service, password);
    await leader.deployments.control.start(request);
  });
}

export async function steer(world: World, { service }: DeployRequest): Promise<void> {
  const { random, checker } = world;
  const record = checker.running.get(service);
  if (record === undefined) return;
  const action = random.chance(0.2) ? random.pick(['pause', 'abort', 'revert'] as const) : null;
  if (action !== null) {
    await pause(world, random.int(0, (world.features.balancer === null ? 600 : 1_500) * world.hosts.length));
    await controlDeployment(world, record, action);
  }
  while ((action === 'pause' || record.options.canary) && checker.isRunning(service, record.id)) {
    // Some pauses outlast every deadline of a trial.
    await pause(world, world.features.domains && random.chance(0.1) ? 40_000 : 1_500);
    const now = checker.running.get(service);
    if (now?.requested === 'pause' || (now?.options.canary && !now.canaryPassed))
      await controlDeployment(world, record, 'resume');
  }
}
