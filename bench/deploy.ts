/** Measures deployments of contrib/examples/node to three local nodes, with 1, 20 and 50 services in the cluster. */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import pMap from 'p-map';
import { openSession, type ShopOptions, waitForShop, writeShop } from '../scripts/lib/shop.ts';
import { ask, startWebClient } from '../scripts/lib/web-client.ts';
import { systemClock } from '../src/adapters/system-clock.ts';
import { statFields } from '../src/base/boot.ts';
import { noMeter } from '../src/client/meter.ts';
import { packApplication, pushApplication } from '../src/client/services/upload.ts';
import type { Session } from '../src/client/session.ts';
import type { DevCluster, DevNode } from '../test/support/dev-cluster.ts';
import { cpuMs, daemonOf, processesUsing, residentBytes } from '../test/support/processes.ts';
import { nowMs, waitFor } from '../test/support/wait.ts';
import { type BenchContext, type Benchmark, benchCluster, median } from './harness.ts';

/** The product's defaults. */
const heartbeatMs = 5000;
const defaultSoakMs = 10_000;
/** A longer soak would hide the cost of a deployment in the noise of the idle cluster. */
const shortSoakMs = 1000;
/** Every idle service is checked once in this time. */
const checkPeriodMs = 10_000;
/** V8 can keep the garbage of deployments for 100 s after its last collection, and then returns it in steps. */
const settleMs = 150_000;
/** Incompressible files that all versions of the shop share. */
const assets = { files: 100, fileBytes: 20_000 };
const tickMs = 10;

interface Run extends BenchContext {
  cluster: DevCluster;
  session: Session;
}

export const deploy: Benchmark = {
  name: 'deploy',
  title: 'deployments of a 2 MB Node.js application to three hosts, with 1, 20 and 50 services',
  runs: 1,
  figures: {
    bareStart: { what: 'bare start of the application, until its first answer', unit: 'ms' },
    took: {
      what: 'deployment of a 2 MB application to three hosts with a soak of 10 s each, including packing and upload',
      unit: 's',
    },
    overFloor: { what: 'the same, as a multiple of the floor: one bare start and one soak per host', unit: 'x' },
    interruption: {
      what: 'time that a host does not answer during a deployment, without a load balancer or a held port',
      unit: 'ms',
    },
    interruptionRatio: { what: 'the same, as a multiple of a bare start', unit: 'x' },
    bytes: {
      what: 'data sent to each host when two small files of a 2 MB application change',
      unit: 'bytes',
    },
    bytesRatio: { what: 'the same, relative to the first deployment', unit: '%' },
    cpu: {
      what: 'processor time per host for a deployment with a soak of 1 s, all processes above idle',
      unit: 'ms',
    },
    cpuRatio: { what: 'the same, as a multiple of the CPU time of a bare start', unit: 'x' },
    residentAtFirst: {
      what: "resident memory of the leader's daemon just after deploying 20 services",
      unit: 'MB',
    },
    resident: {
      what: `resident memory of the leader's daemon after 20 services were idle for ${settleMs / 1000} s`,
      unit: 'MB',
    },
    residentRatio: { what: 'the same, as a multiple of that with 1 service', unit: 'x' },
    idle: {
      what: "processor use of the leader's daemon with 20 idle services",
      unit: '% of one core',
    },
    idleRatio: { what: 'the same, as a multiple of that with 1 service', unit: 'x' },
    crowdTime: { what: 'one deployment with 50 services on the leader, over one with 1 service: time', unit: 'x' },
    crowdCpu: { what: 'the same: CPU time of all processes, above idle', unit: 'x' },
  },
  async open(bench) {
    mkdirSync(join(bench.dir, 'shop/assets'), { recursive: true });
    for (let n = 0; n < assets.files; n += 1)
      writeFileSync(join(bench.dir, `shop/assets/${n}`), randomBytes(assets.fileBytes));
    return async () => {
      // Each run begins without services.
      const cluster = await benchCluster(bench, heartbeatMs);
      const session = await openSession(cluster);
      const values = await measure({ ...bench, cluster, session }).finally(() => session.close());
      await cluster.stop();
      return values;
    };
  },
};

async function measure(run: Run): Promise<Record<string, number>> {
  const { nodes } = run.cluster;
  const first = await mustDeploy(run, { version: '1.0.0', soakMs: 0 });
  const bare = await measureBareStart(run);
  const rollout = await measureRollout(run);

  const status = await run.session.control.status();
  const leader = nodes.find(({ nodeId }) => nodeId === status.cluster.leader);
  if (leader === undefined) throw new Error('the cluster has no leader');
  const idleWith1 = await measureIdle(run, leader, settleMs);
  const costWith1 = await measureCost(run, '3.0.0', idleWith1.clusterCores);
  await addServices(run, leader, 20);
  const idleWith20 = await measureIdle(run, leader, settleMs);
  await addServices(run, leader, 50);
  const idleWith50 = await measureIdle(run, leader, checkPeriodMs);
  const costWith50 = await measureCost(run, '4.0.0', idleWith50.clusterCores);

  return {
    bareStart: bare.tookMs,
    took: rollout.tookMs / 1000,
    overFloor: rollout.tookMs / (nodes.length * (bare.tookMs + defaultSoakMs)),
    interruption: rollout.downMs / nodes.length,
    interruptionRatio: rollout.downMs / nodes.length / bare.tookMs,
    bytes: rollout.bytes / nodes.length,
    bytesRatio: (rollout.bytes / first.bytes) * 100,
    cpu: costWith1.cpuMs / nodes.length,
    cpuRatio: costWith1.cpuMs / nodes.length / bare.cpuMs,
    residentAtFirst: idleWith20.daemonBytesAtFirst / 1e6,
    resident: idleWith20.daemonBytes / 1e6,
    residentRatio: idleWith20.daemonBytes / idleWith1.daemonBytes,
    idle: idleWith20.daemonCores * 100,
    idleRatio: idleWith20.daemonCores / idleWith1.daemonCores,
    crowdTime: costWith50.tookMs / costWith1.tookMs,
    crowdCpu: costWith50.cpuMs / costWith1.cpuMs,
  };
}

interface Deployed {
  tookMs: number;
  /** The upload and the transfers between the nodes. */
  bytes: number;
}

interface Cost {
  tookMs: number;
  cpuMs: number;
}

/** Packs, uploads and deploys through the open session, which saves the start of a CLI. Throws unless it is committed. */
async function mustDeploy({ dir, cluster, session, signal }: Run, options: ShopOptions): Promise<Deployed> {
  signal.throwIfAborted();
  const path = join(dir, options.name ?? 'shop');
  writeShop(path, options);
  const beganMs = nowMs();
  const packed = await packApplication({ cwd: dir }, { path, nodes: await session.control.targets() });
  const bytesTransferred = await pushApplication({ clock: systemClock }, session, packed, async () => {}, noMeter);
  const upload = { service: packed.spec.name, buildHash: packed.version.buildHash, bytesTransferred };
  const { id } = await session.services.start({
    service: upload.service,
    action: 'deploy',
    release: upload.buildHash,
    by: 'bench',
  });
  for await (const event of session.watch(id, 0, signal, console.error)) if (event.kind === 'ended') break;
  const tookMs = nowMs() - beganMs;
  const { outcome, failure, tasks } = await session.control.getUpdate(id);
  if (outcome !== 'committed') throw new Error(`${id} ended as ${outcome}: ${failure?.seen}\n${cluster.logs(15)}`);
  return { tookMs, bytes: upload.bytesTransferred + sum(tasks.map((task) => task.bytesTransferred)) };
}

/** Starts the shop five times without claudecluster, and returns the medians until its first answer. */
async function measureBareStart({ dir }: Run): Promise<Cost> {
  const starts: Cost[] = [];
  while (starts.length < 5) {
    const beganMs = nowMs();
    const child = spawn(process.execPath, ['server.js'], {
      cwd: join(dir, 'shop'),
      env: { HOST: '127.0.0.1', PORT: '0' },
    });
    const closed = once(child, 'close');
    try {
      const [line] = await once(child.stdout, 'data', { signal: AbortSignal.timeout(10_000) });
      const port = /port (\d+)/.exec(String(line))?.[1];
      if (port === undefined || (await ask(`http://127.0.0.1:${port}`)) === null)
        throw new Error(`the shop does not answer: ${line}`);
      starts.push({ tookMs: nowMs() - beganMs, cpuMs: cpuMs(child.pid ?? 0) });
    } finally {
      child.kill('SIGKILL');
      await closed;
    }
  }
  return { tookMs: median(starts.map((start) => start.tookMs)), cpuMs: median(starts.map((start) => start.cpuMs)) };
}

/** Deploys with the default soak, while each host has a client of its own. `downMs` is the sum over all hosts. */
async function measureRollout(run: Run): Promise<Deployed & { downMs: number }> {
  const clients = (await waitForShop(run.session, '1.0.0')).map((host) => startWebClient([host], 20));
  const stopClients = () => Promise.all(clients.map((client) => client.stop()));
  const deployed = await mustDeploy(run, { version: '2.0.0', soakMs: defaultSoakMs }).finally(stopClients);
  const down = (await stopClients()).flatMap(({ periods }) => periods).filter(({ answer }) => answer === null);
  return { ...deployed, downMs: sum(down.map(({ fromMs, toMs }) => toMs - fromMs)) };
}

async function measureCost(run: Run, version: string, idleCores: number): Promise<Cost> {
  const before = sampleCpu(run.cluster);
  const { tookMs } = await mustDeploy(run, { version, soakMs: shortSoakMs });
  const after = sampleCpu(run.cluster);
  return { tookMs, cpuMs: after.usedMs - before.usedMs - idleCores * (after.atMs - before.atMs) };
}

export async function measureIdle({ cluster, signal }: Run, node: DevNode, forMs: number) {
  const pid = daemonOf(node.base)?.pid;
  if (pid === undefined) throw new Error(`no daemon runs in ${node.base}`);
  // The last deployment still causes heartbeats and notifications for a moment.
  await sleep(heartbeatMs, undefined, { signal });
  const [before, daemonBeforeMs, daemonBytesAtFirst] = [sampleCpu(cluster), cpuMs(pid), residentBytes(pid)];
  await sleep(forMs, undefined, { signal });
  const after = sampleCpu(cluster);
  const tookMs = after.atMs - before.atMs;
  if (daemonOf(node.base)?.pid !== pid) throw new Error(`the daemon of ${node.nodeId} restarted`);
  return {
    clusterCores: (after.usedMs - before.usedMs) / tookMs,
    daemonCores: (cpuMs(pid) - daemonBeforeMs) / tookMs,
    daemonBytesAtFirst,
    daemonBytes: residentBytes(pid),
  };
}

/** Deploys copies of the shop, each with its HTTP check, until `total` healthy services run on the node. */
export async function addServices(
  run: Run,
  { nodeId }: DevNode,
  total: number,
  optionsOf?: (name: string) => Partial<ShopOptions>,
): Promise<void> {
  const { services } = run.session;
  const names = Array.from({ length: total }, (_, n) => `shop-${n}`).slice((await services.list()).length);
  const shops = names.map((name) => ({ name, host: nodeId, version: '1.0.0', soakMs: 0, ...optionsOf?.(name) }));
  await pMap(shops, (shop) => mustDeploy(run, shop), { concurrency: 3 });
  const allHealthy = async (): Promise<boolean> =>
    (await services.list()).flatMap(({ nodes }) => nodes).filter((one) => one.nodeId === nodeId && one.healthy)
      .length === total;
  await waitFor(`${total} healthy services on ${nodeId}`, allHealthy, { timeoutMs: 20_000, everyMs: 500 });
}

/** The CPU time of all processes of the cluster, including their children that have ended. */
function sampleCpu({ dir }: DevCluster): { atMs: number; usedMs: number } {
  const ticks = processesUsing(dir).flatMap(({ pid }) => statFields(pid)?.slice(11, 15) ?? []);
  return { atMs: nowMs(), usedMs: sum(ticks.map(Number)) * tickMs };
}

const sum = (values: number[]): number => values.reduce((total, value) => total + value, 0);
