/** A user moves a service up to three times, and aborts, discards, deploys, stops, runs commands and removes meanwhile. */
import type { ServiceControl } from '../../src/deploy/service-api.ts';
import type { MoveChoice } from '../../src/deploy/snapshots/move/api.ts';
import { isMoving, type Move } from '../../src/deploy/snapshots/move/state.ts';
import { emptyRelease } from '../../src/services/base-directory.ts';
import { newPassword } from '../services/check-secrets.ts';
import type { Moment } from '../services/moments.ts';
import { send } from '../services/story.ts';
import { type Host, required, type World } from '../services/types.ts';
import { atLeader, pause } from '../services/user.ts';
import { homeOf } from './check-data.ts';
import { type HostData, hasSealFile } from './data.ts';
import { beginFault, planMoveFaults } from './faults.ts';
import { SimMoves } from './moves.ts';
import { addRelease, type Manifest, pickManifests, provisionOn, spoilOn } from './releases.ts';

type Action = 'deploy' | 'deploy to a former host' | 'restart' | 'rollback' | 'secrets' | 'stop' | 'start' | 'remove';

const changes: Action[] = ['deploy', 'deploy', 'restart', 'rollback', 'secrets'];
const beforeSwitch: Moment[] = ['move copying', 'move stopping', 'move sealing', 'move sealing', 'seal'];
const phases: Moment[] = [...beforeSwitch, 'move swapping', 'move starting'];
/** A refusal may pass, such as one for a deployment that runs. */
const requestsMax = 5;
/** No write of the service has this number. */
const foreignWrite = -1;

export function startMoves(world: World): SimMoves {
  const moves = new SimMoves(world);
  const manifests = pickManifests(world);
  world.moves = moves;
  provisionOn(moves, manifests, world.random.pick(world.hosts));
  for (const host of world.hosts) {
    host.boot();
    host.startDaemon();
  }
  world.after(10, () => world.elect());
  planMoveFaults(moves);
  moves.start();
  const user = new User(moves, manifests);
  inBackground(world, () => user.act());
  return moves;
}

/** The run does not end before the work. */
function inBackground(world: World, work: () => Promise<unknown>): void {
  world.unfinished += 1;
  world.after(0, async () => {
    await work();
    world.unfinished -= 1;
  });
}

class User {
  private readonly moves: SimMoves;
  private readonly world: World;
  private readonly manifests: Manifest[];
  /** The one that the user names in each move. */
  private readonly service: string;
  /** The ids of the moves that the user has tried to abort. */
  private readonly unwanted = new Set<string | undefined>();

  constructor(moves: SimMoves, manifests: Manifest[]) {
    this.moves = moves;
    this.world = moves.world;
    this.manifests = manifests;
    this.service = this.world.random.pick(manifests).name;
  }

  async act(): Promise<void> {
    const { world } = this;
    const { random, features } = world;
    await pause(world, random.int(700, 1_500));
    if (features.secrets) await this.ask('secrets').then(() => this.awaitIdle());
    const share = random.next();
    if (share < 0.15) await this.ask('stop').then(() => this.awaitIdle());
    else if (share < 0.3) await this.ask(random.pick(changes));
    for (let left = random.pick([1, 1, 2, 2, 3]); left > 0; left -= 1) {
      await this.moveOnce();
      await this.followUp();
      await this.recoverFromLoss();
    }
    await this.repair();
    while (world.unfinished > 1) await pause(world, 500);
    await this.recoverFromLoss();
  }

  private get home(): Host | undefined {
    return homeOf(this.world, this.service)?.host;
  }

  private get latest(): Move | undefined {
    return this.world.definition(this.service)?.move?.latest;
  }

  private async moveOnce(): Promise<void> {
    const { world, moves, service, home } = this;
    const { random } = world;
    const others = world.hosts.filter((host) => host !== home);
    if (home === undefined || others.length === 0) return;
    const former = others.find(({ id }) => id === this.latest?.from);
    const target = former !== undefined && random.chance(0.7) ? former : random.pick(others);
    if (this.latest === undefined) await this.meetObstacle(target);

    if (moves.repeatsCommands && this.latest === undefined) {
      this.during('seal', () => this.abort());
      await this.move({ to: target.id });
    }
    if (random.chance(0.3)) this.during(random.pick(phases), () => this.abort());
    if (random.chance(0.2))
      this.during(random.pick(phases), () => this.ask(random.pick([...changes, 'stop', 'remove'])));
    if (random.chance(0.1)) this.during(random.pick(phases), () => this.discard());
    for (const moment of phases) if (random.chance(0.15)) this.during(moment, () => this.runCommand());
    const move = await this.move({ to: target.id, ...(moves.isSlow && { acceptDowntime: true }) });
    // Further slow moves would outlast the run.
    moves.isSlow = false;
    if (move === undefined && this.awaitsStart()) world.exempt('move ends', 'a stopped service has another release');
    else if (move === undefined && this.home !== undefined) this.requireFault(`the move of ${service} is refused`);
    if (move === undefined || move.phase === 'moved' || this.unwanted.has(move.id)) return;
    if (move.phase !== 'unhealthy' || !move.services.some((one) => moves.isFlawedAtHome(one)))
      this.requireFault(`the move of ${service} ends as ${move.phase}: ${move.why}`);
  }

  /** A rollback of a stopped service changes no host, so the refusal of its move asks for a start. */
  private awaitsStart(): boolean {
    return this.world.services.some((service) => {
      const definition = this.world.definition(service);
      const installed = homeOf(this.world, service)?.checker.committed ?? emptyRelease;
      return definition?.stopped === true && ![definition.current, emptyRelease].includes(installed);
    });
  }

  private requireFault(text: string): void {
    this.world.violate('move ends', text, this.moves.hasHadFault && 'a fault has happened');
  }

  /** The checkers fail if a move goes on in spite of an obstacle that the leader can see. */
  private async meetObstacle(target: Host): Promise<void> {
    const { world, moves, service } = this;
    const { random } = world;
    const { state } = moves.data.on(target.instance(service));
    const obstruct = (obstacle: HostData['obstacle']): void => {
      for (const one of target.instances) moves.data.on(one).obstacle = obstacle;
    };
    const share = random.next();
    if (share < 0.1) return spoilOn(world, service, target);
    // The slow passes of three services would outlast the run.
    if (share < 0.13 && world.services.length < 3) moves.isSlow = true;
    else if (share < 0.17) state.add(foreignWrite);
    else if (share < 0.25) obstruct(random.pick(['no space', 'no space', 'other variables'] as const));
    else return;
    const move = await this.move({ to: target.id }, 1);
    if (moves.isSlow && move?.phase === 'moved' && move.stopped.length < move.services.length)
      world.violate('requests wait', `${service} has paused for over a minute without consent`);
    state.delete(foreignWrite);
    obstruct(null);
  }

  /** Returns the ended move, or undefined if the leader has begun none. */
  private async move(choice: MoveChoice, requests = requestsMax): Promise<Move | undefined> {
    const { world, moves, service } = this;
    const id = world.random.hex(8);
    if (choice.acceptLoss) moves.checker.consented.add(id);
    if (choice.to === this.home?.id) return this.latest;
    for (let count = 0; count < requests && this.latest?.id !== id; count += 1) {
      if (count > 0) await pause(world, 1_500 * count).then(() => this.awaitIdle());
      await this.call(`move ${service} ${JSON.stringify(choice)}`, ({ snapshots }) =>
        snapshots({ action: 'move', service, by: 'user', id, ...choice }),
      );
    }
    while (isMoving(world.definition(service))) await pause(world, 200);
    return this.latest?.id === id ? this.latest : undefined;
  }

  private async followUp(): Promise<void> {
    const { world, moves, service, home } = this;
    const { random } = world;
    if (home === undefined) return;
    await pause(world, random.pick([0, 0, 500, 3_000, 12_000]));
    const share = random.next();
    if (share < 0.2) await this.discard();
    else if (share < 0.4) await this.ask(random.pick([...changes, 'deploy to a former host']));
    else if (share < 0.5) await this.ask(world.definition(service)?.stopped ? 'start' : 'stop');
    else if (share < 0.55) await this.ask('remove');
    else if (share < 0.65) beginFault(moves, 'node removed', home.instance(service), random.int(100, 5_000));
    if (random.chance(0.7)) await this.awaitIdle();
  }

  /** If the host with the data has left the cluster, the user starts on an old copy, at first without consent. */
  private async recoverFromLoss(): Promise<void> {
    const { world, service } = this;
    while (world.hosts.some(({ isGone }) => isGone)) await pause(world, 500);
    const keeper = world.instancesOf(service).findLast(hasSealFile)?.host;
    if (this.home !== undefined || keeper === undefined || world.definition(service)?.removedAt !== null) return;
    if (world.random.chance(0.5)) await this.move({ to: keeper.id }, 1);
    await this.move({ to: keeper.id, acceptLoss: true });
  }

  /** After a release has failed on its new host, the user deploys a fix or moves back. */
  private async repair(): Promise<void> {
    const { world, moves, service } = this;
    for (let count = 0; count < requestsMax && moves.isFlawedAtHome(service); count += 1) {
      await pause(world, 1_500 * count).then(() => this.awaitIdle());
      const from = this.latest?.from;
      if (from !== undefined && world.random.chance(0.5)) await this.move({ to: from });
      else await this.ask('deploy', service).then(() => this.awaitIdle());
    }
  }

  /** Does the work some time after the moment next comes. */
  private during(wanted: Moment, work: () => Promise<unknown>): void {
    const { world } = this;
    let isDue = true;
    world.onMoment.push((moment) => {
      if (moment !== wanted || !isDue) return;
      isDue = false;
      inBackground(world, () => pause(world, world.random.int(0, world.random.pick([10, 300, 1_000]))).then(work));
    });
  }

  private abort(): Promise<void> {
    const { world, moves, service } = this;
    return this.call(`abort the move of ${service}`, async ({ snapshots }) => {
      this.unwanted.add(this.latest?.id);
      const { id } = await snapshots({ action: 'abortMove', service, by: 'user' });
      world.count('move aborted');
      moves.checker.confirmsAbort(id);
    });
  }

  private discard(): Promise<void> {
    const { world, service } = this;
    return this.call(`discard ${service}`, async ({ snapshots }) => {
      const { paths } = await snapshots({ action: 'discard', service, by: 'user' });
      if (paths.length > 0) world.count('old copy discarded');
    });
  }

  /** `claudecluster run` also works on a stopped service. It may reach a host that the service has just left. */
  private async runCommand(): Promise<void> {
    const { world, service, home } = this;
    await pause(world, world.random.pick([0, 0, 500, 3_000]));
    if (!home?.daemon) return;
    world.trace.line(`user: run a command of ${service} on ${home.id}`);
    home
      .instance(service)
      .request(home.daemon.proc, { verb: 'start-one-off', id: world.random.hex(8) })
      .catch((thrown: unknown) => world.checker.failed(`a command of ${service}`, thrown));
  }

  private async ask(action: Action, service = this.world.random.pick(this.manifests).name): Promise<void> {
    const { world, moves } = this;
    const request = { service, by: 'user', isOperator: true };
    const home = homeOf(world, service)?.host;
    // After the loss of that host, a deployment needs --accept-empty-data.
    if (home === undefined || home.isGone) return;
    if (action === 'secrets') {
      const password = newPassword(world.checker.requests.size, false);
      return send(world, world.features.secrets ? { ...request, action, password } : { ...request, action: 'restart' });
    }
    if (action !== 'deploy' && action !== 'deploy to a former host') return send(world, { ...request, action });
    const former = world.instancesOf(service).find((one) => action !== 'deploy' && moves.hasLeft(one))?.host;
    const manifest = required(
      this.manifests.find(({ name }) => name === service),
      service,
    );
    return send(world, { ...request, action: 'deploy', release: addRelease(world, manifest, former ?? home).hash });
  }

  private async awaitIdle(): Promise<void> {
    while (this.world.checker.running.size > 0) await pause(this.world, 300);
  }

  private call(what: string, work: (control: ServiceControl) => Promise<unknown>): Promise<void> {
    return atLeader(this.world, what, ({ deployments }) => work(deployments.control));
  }
}
