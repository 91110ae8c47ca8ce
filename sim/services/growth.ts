/**
 * A bundle entry point that deploys a release with a domain, without faults, and prints its cost as one JSON line, for
 * `npm run bench -- --only deploy-growth`. Every host has the release already. No request delays the end.
 *
 * node growth.cjs HOSTS SOAK-MS [--trace]
 */
import '../world/abort.ts';
import { type Release, releaseFiles } from './applications.ts';
import { findPending } from './convergence.ts';
import { noFeatures } from './features.ts';
import { everywhere, provision } from './story.ts';
import { required, type World } from './types.ts';
import { SimWorld } from './world.ts';

export interface DeploymentCost {
  /** From the request until the deployment has ended, virtual ms. */
  tookMs: number;
  /** The leader's calls to the store in that time. */
  storeCallsPerHost: number;
}

const service = 'shop';
const longestMs = 900_000;

function addRelease(world: World, version: string, soakMs: number): Release {
  const access = { v: 2 as const, domain: ['shop.test'], port: null };
  const files = releaseFiles({ name: service, version, hosts: everywhere, atOnce: 1, soakMs, ...access });
  const behaviour = { flaw: null, flawIn: 'web', onlyOn: null, slowToStop: false, slowReplicas: false };
  const release = { ...files, ...behaviour, parts: {}, access };
  world.releases.set(release.hash, release);
  return release;
}

function measure(hosts: number, soakMs: number, printsTrace: boolean): DeploymentCost {
  const world = new SimWorld(1, printsTrace, { hosts, features: { ...noFeatures, domains: true } });
  const { sched, checker } = world;
  const run = (what: string, isDone: () => boolean): void => {
    sched.run(sched.now() + longestMs, () => isDone() || world.violation !== null);
    if (world.violation === null && isDone()) return;
    if (printsTrace) process.stdout.write(`${world.trace.lines().join('\n')}\n`);
    throw new Error(`${what}: ${world.violation?.text ?? findPending(world)}`);
  };
  provision(world, addRelease(world, 'v1', soakMs), addRelease(world, 'v2', soakMs));
  const { hash } = addRelease(world, 'v3', soakMs);
  for (const host of world.hosts) {
    host.instance(service).copies.add(hash);
    host.boot();
    host.startDaemon();
  }
  let isAtRest = false;
  const tick = (): void => {
    world.tick();
    isAtRest = findPending(world) === '';
    world.after(1_000, tick);
  };
  world.after(1_000, tick);
  run('the cluster does not come to rest', () => isAtRest);

  const { proc, deployments } = required(world.leader ?? undefined, 'leader');
  const before = { atMs: sched.now(), calls: proc.calls };
  const request = { service, action: 'deploy', release: hash, by: 'bench', isOperator: true } as const;
  checker.requests.set(request.by, request);
  sched.after(proc, 0, () => {
    deployments.control.start(request).catch((thrown: unknown) => world.violate('progress', String(thrown)));
  });
  run('the deployment does not commit', () => checker.ended[0]?.outcome === 'committed');
  if (printsTrace) process.stdout.write(`${world.trace.lines().join('\n')}\n`);
  const behind = world.instancesOf(service).find((one) => one.checker.committed !== hash);
  if (behind !== undefined) throw new Error(`${behind.name} was left out`);
  return { tookMs: sched.now() - before.atMs, storeCallsPerHost: (proc.calls - before.calls) / hosts };
}

Error.stackTraceLimit = 0;
const [hosts = 3, soakMs = 10_000] = process.argv.slice(2, 4).map(Number);
process.stdout.write(`${JSON.stringify(measure(hosts, soakMs, process.argv.includes('--trace')))}\n`);
