/**
 * Membership changes, in some seeds: a voter joins, leaves, or dies and is replaced, or a worker leaves. The operator
 * asks a voter and retries until it succeeds. Joining and removal are the real code.
 */
import { keys } from '../src/base/store-keys.ts';
import { registerMember } from '../src/cluster/members/registration.ts';
import { forgetNode, joinAsLearner, type RemovalDeps, removeVoter } from '../src/cluster/voters/change.ts';
import { bootHost, powerCut } from './world/host.ts';
import { ownError } from './world/own-error.ts';
import { clockOf, raftOf } from './world/ports.ts';
import { peerOf, raftAdminOf } from './world/raft-admin.ts';
import type { Random } from './world/random.ts';
import { nobody } from './world/scheduler.ts';
import type { Daemon, Host, World } from './world/types.ts';

/** After this long without an answer, the operator asks another voter. */
const givenUpMs = 60_000;

export function startMemberChanges(world: World): void {
  for (const host of world.hosts) world.store.put(keys.member(host.id), memberText(host));
  world.store.onRemove = (key) => {
    if (key.startsWith(keys.members)) leaves(world, key.slice(keys.members.length));
  };
  const random = world.random.fork('members');
  const [spare] = world.spares;
  if (spare === undefined || !random.chance(0.15)) return;
  const { voters } = world;
  const workers = world.hosts.filter(({ role }) => role === 'worker');
  const kinds = [
    ...(voters.length < 7 ? ['join', 'replace'] : []),
    ...(voters.length > 3 ? ['leave'] : []),
    ...(workers.length > 0 ? ['worker leaves'] : []),
  ];
  const kind = random.pick(kinds);
  const who = kind === 'worker leaves' ? random.pick(workers) : world.host(random.pick(voters));
  world.sched.after(nobody, random.int(1_500, world.faultsEndMs), () => {
    world.stats.outcomes[`members: ${kind}`] = 1;
    world.trace.line(`operator: ${kind}${kind === 'join' ? ` of ${spare.id}` : `, ${who.id}`}`);
    if (kind === 'join') join(world, spare, () => undefined);
    else if (kind === 'replace') {
      who.gone = true;
      powerCut(world, who);
      remove(world, who, () => join(world, spare, () => undefined));
    } else if (kind === 'leave' && random.chance(0.25)) askOnce(world, who, random);
    else if (kind === 'leave' && random.chance(0.33)) leaveAmongFew(world, who, random);
    else remove(world, who, () => undefined);
  });
}

/** While as many others are away as the group can spare. */
function leaveAmongFew(world: World, who: Host, random: Random): void {
  const others = world.voters.filter((id) => id !== who.id).map(world.host);
  const away = others.slice(0, world.voters.length - world.group.quorum);
  for (const host of away) powerCut(world, host);
  world.sched.after(nobody, 8_000, () => remove(world, who, () => undefined));
  world.sched.after(nobody, random.int(10_000, 25_000), () => {
    for (const host of away) if (!host.up) bootHost(world, host);
  });
}

/** The voter that performs the removal dies during it, and the operator does not retry. */
function askOnce(world: World, who: Host, random: Random): void {
  const [daemon] = world.hosts.flatMap((host) => (host === who || host.daemon?.control == null ? [] : [host.daemon]));
  if (daemon === undefined) return;
  const { proc } = daemon;
  world.sched.after(proc, 1, () => {
    proc.dieAtCall = proc.calls + random.int(1, 14);
    removeVoter(depsOf(world, daemon), who.id).catch((thrown: unknown) => {
      world.trace.line(`operator: removing ${who.id} failed: ${ownError(thrown).code}`);
    });
  });
}

const memberText = ({ id: nodeId, address, role }: Host): string =>
  JSON.stringify({
    nodeId,
    address,
    role,
    approved: true,
    protocol: globalThis.simVersion.protocol,
    peer: peerOf(nodeId),
  });

/** Switches a host off after its member record is deleted. */
function leaves(world: World, id: string): void {
  const at = world.hosts.findIndex((host) => host.id === id);
  if (at < 0) return;
  const [host] = world.hosts.splice(at, 1) as [Host];
  host.gone = true;
  world.sched.after(nobody, 20, () => powerCut(world, host));
}

function join(world: World, host: Host, then: () => void): void {
  untilDone(world, `adding ${host.id}`, host, async (deps) => {
    const { id: nodeId, address, role } = host;
    const member = { nodeId, address, role, approved: true, protocol: globalThis.simVersion.protocol, release: null };
    const register = async (): Promise<void> => {
      await registerMember(deps.store, { ...member, peer: peerOf(nodeId) });
      if (!world.hosts.includes(host)) world.hosts.splice(world.voters.length, 0, host);
    };
    await joinAsLearner(deps, { nodeId, peer: peerOf(nodeId) }, register);
    return () => {
      host.gone = false;
      bootHost(world, host);
      then();
    };
  });
}

function remove(world: World, host: Host, then: () => void): void {
  untilDone(world, `removing ${host.id}`, host, async (deps) => {
    if (host.role === 'worker') await forgetNode(deps.store, host.id);
    else await removeVoter(deps, host.id);
    return then;
  });
}

type Deps = RemovalDeps & { admin: ReturnType<typeof raftAdminOf> };

const depsOf = (world: World, { host, proc, store, leadership }: Daemon): Deps => ({
  store,
  raft: raftOf(world, proc, leadership as never),
  admin: raftAdminOf(world, proc),
  clock: clockOf(world, host, proc),
});

/** Runs `work` on a voter other than `about`. Retries if that voter refuses, exits or does not respond. */
function untilDone(world: World, what: string, about: Host, work: (deps: Deps) => Promise<() => void>): void {
  const { sched } = world;
  world.changing = what;
  const random = world.timing;
  const attempt = (): void => {
    const able = world.hosts.filter((host) => host !== about && host.daemon?.leadership != null);
    if (able.length === 0) return void sched.after(nobody, 1_000, attempt);
    const daemon = random.pick(able).daemon as Daemon;
    const { proc } = daemon;
    let reported = false;
    const report = (inMs: number, next: () => void): void => {
      if (reported) return;
      reported = true;
      sched.after(nobody, inMs, next);
    };
    sched.after(nobody, givenUpMs, () => report(0, attempt));
    sched.after(proc, 1, () => {
      work(depsOf(world, daemon)).then(
        (then) =>
          report(1, () => {
            world.trace.line(`operator: ${what}: done`);
            world.changing = '';
            then();
          }),
        (thrown: unknown) => {
          const { code, message } = ownError(thrown);
          world.trace.line(`operator: ${what}: ${code}: ${message}`);
          report(1_000, attempt);
        },
      );
    });
  };
  attempt();
}
