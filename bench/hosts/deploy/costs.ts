/** Measures what good deployments cost, from outside and identically for every method. No load balancer is involved. */
import { execFileSync } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { sumBy } from '../../../src/base/sum.ts';
import { eventText } from '../../../src/client/live-view.ts';
import type { UpdateEvent } from '../../../src/cluster/update/record.ts';
import type { Host } from '../../../test/hosts/support/host.ts';
import { nowMs, waitFor } from '../../../test/support/wait.ts';
import { median } from '../../harness.ts';
import { formatTrace, type TracedProcess } from '../../process-trace.ts';
import type { App } from './apps.ts';
import { claudecluster, type DeployMethod, rollBack } from './methods.ts';
import { commandUnit, runCommand, type Site, soakMs, versionOn, writeVersion } from './site.ts';
import { countByUnit, cpuSeconds, traceMachines, untilIdle } from './usage.ts';

export interface Run {
  site: Site;
  method: DeployMethod;
  app: App;
  /** The number of deployments with one changed file. */
  runs: number;
  verbose?: boolean | undefined;
  trace?: boolean | undefined;
}

export interface Cost {
  seconds: number;
  /** Of the method's hosts and the workstation, from the start of the command until they are idle again. */
  cpuSeconds: number;
  /** The same without the workstation. */
  hostCpuSeconds: number;
}

/** Lists the events in the output of `--json`, with the seconds since the command began. */
function formatEvents(output: string, beganAt: number): string {
  const events = (output.match(/.+/g) ?? []).flatMap(
    (line) => (JSON.parse(line) as { event?: UpdateEvent }).event ?? [],
  );
  const secondsOf = ({ at }: UpdateEvent): string => ((Date.parse(at) - beganAt) / 1_000).toFixed(2).padStart(7);
  return events.map((event) => `${secondsOf(event)}  ${eventText(event)}`).join('\n');
}

/** The name under which the method serves the application, if it has a proxy. */
export const domainOf = ({ method, app }: Run): string | undefined => method.exportCa && app.domain;

const machinesOf = ({ site }: Run): Host[] => [...site.hosts, site.desk];

/** Throws unless the command succeeds, and all hosts serve `version` afterwards. */
export async function measure(run: Run, what: string, argv: string[], version: number): Promise<Cost> {
  const { site, method, app } = run;
  const machines = machinesOf(run);
  // The machines share a disk, so a method that syncs would otherwise pay for the writes before it.
  execFileSync('sync', ['--file-system', site.desk.root]);
  // The deployment before this one has already waited for its background work.
  await untilIdle(machines, version === 1 ? 1_000 : 100);
  const endTrace = run.trace ? traceMachines(machines) : null;
  const byUnit = run.verbose ? countByUnit(machines) : null;
  const showsEvents = run.verbose && method.name === claudecluster.name;
  const [beganAt, beganMs, cpuBefore] = [Date.now(), nowMs(), cpuSeconds(machines)];
  const hostCpuBefore = cpuSeconds(site.hosts);
  const { code, stdout, stderr } = await runCommand(site, showsEvents ? [...argv, '--json'] : argv);
  const seconds = (nowMs() - beganMs) / 1_000;
  if (code !== 0) throw new Error(`${argv.join(' ')}: exit code ${code}\n${stdout}${stderr}`);
  await untilIdle(machines);
  const cost = {
    seconds,
    cpuSeconds: cpuSeconds(machines) - cpuBefore,
    hostCpuSeconds: cpuSeconds(site.hosts) - hostCpuBefore,
  };
  console.error(`  ${method.name}, ${app.name}, ${what}: ${seconds.toFixed(2)} s, CPU ${cost.cpuSeconds.toFixed(1)} s`);
  if (endTrace !== null) console.error(formatTrace(endTrace().filter(({ cpuMs }) => cpuMs > 0)));
  if (byUnit !== null) console.error(byUnit());
  if (showsEvents) console.error(stderr + formatEvents(stdout, beganAt));
  for (const host of site.hosts) {
    const served = await versionOn(site, host, domainOf(run));
    if (served !== version) throw new Error(`${host.name} serves version ${served} of ${app.name}, not ${version}`);
  }
  return cost;
}

export async function deploy(run: Run, version: number): Promise<Cost> {
  const { site, method, app } = run;
  await writeVersion(site, app, version);
  await method.publish?.(site, app);
  return measure(run, version === 1 ? 'first deployment' : 'one changed file', method.deploy(app), version);
}

/** du counts the blocks of a file once, however many hard links it has. It fails if a host deletes one meanwhile. */
async function diskBytes({ site, method }: Run): Promise<number[]> {
  const usages = site.hosts.map((host) =>
    waitFor(`the disk usage of ${host.name}`, () => host.ok(['du', '-sB1', method.store]), { timeoutMs: 120_000 }),
  );
  return (await Promise.all(usages)).map((text) => Number.parseInt(text, 10));
}

export interface Costs {
  first: Cost;
  /** The medians. */
  change: Cost;
  /** One for each round. */
  changes: Cost[];
  /** The largest growth of a host's store by four releases; undefined if there were fewer. */
  diskBytes: number | undefined;
  /** Its largest growth by one of the first three changes. */
  changeDiskBytes: number;
}

/** The deployments of one application, which may take turns with those of others. */
class Series {
  private readonly run: Run;
  private readonly costs: Cost[] = [];
  /** By how much each of the first four deployments has grown the store of each host. */
  private readonly growths: number[][] = [];

  constructor(run: Run) {
    this.run = run;
  }

  async deployNext(): Promise<void> {
    const { run, costs, growths } = this;
    if (costs.length === 0) await untilIdle(run.site.hosts);
    const before = costs.length < 4 ? await diskBytes(run) : null;
    costs.push(await deploy(run, costs.length + 1));
    if (before !== null) growths.push((await diskBytes(run)).map((bytes, at) => bytes - (before[at] ?? 0)));
  }

  result(): Costs {
    const { run, costs, growths } = this;
    const [first, ...changes] = costs as [Cost, ...Cost[]];
    const middle = (key: keyof Cost): number => median(changes.map((cost) => cost[key]));
    const totals = run.site.hosts.map((_, at) => sumBy(growths, (growth) => growth[at] ?? 0));
    return {
      first,
      change: {
        seconds: middle('seconds'),
        cpuSeconds: middle('cpuSeconds'),
        hostCpuSeconds: middle('hostCpuSeconds'),
      },
      changes,
      diskBytes: growths.length < 4 ? undefined : Math.max(...totals),
      changeDiskBytes: Math.max(0, ...growths.slice(1).flat()),
    };
  }
}

/**
 * Deploys each application to hosts that do not have it, and then changes one file `runs` times. The runs take turns,
 * because the speed of a virtual machine drifts. No run follows itself, which would find its helpers still running.
 */
export async function measureInTurns<Runs extends Run[]>(...runs: Runs): Promise<{ [At in keyof Runs]: Costs }> {
  const all = runs.map((run) => new Series(run));
  for (let round = 0; round <= (runs[0]?.runs ?? 0); round += 1) {
    const order = round % 2 === 0 ? all : [...all.slice(0, 1), ...all.slice(1).toReversed()];
    for (const series of order) await series.deployNext();
  }
  return all.map((series) => series.result()) as { [At in keyof Runs]: Costs };
}

export const measureCosts = async (run: Run): Promise<Costs> => (await measureInTurns(run))[0];

/** Returns the seconds of claudecluster's rollback after `measureCosts`. */
export const measureRollback = async (run: Run): Promise<number> =>
  (await measure(run, 'rollback', rollBack(run.app), run.runs)).seconds;

/** Returns the seconds that three plain restarts of the script's unit take, each with its soak. */
export async function measureFloor({ site, app }: Run): Promise<number> {
  const beganMs = nowMs();
  for (const host of site.hosts) {
    await host.ok(['systemctl', 'restart', 'shop']);
    const answers = async (): Promise<boolean> => (await versionOn(site, host)) !== null;
    await waitFor(`${app.name} on ${host.name}`, answers, { timeoutMs: app.ready * 1_000 });
    await sleep(soakMs);
  }
  const seconds = (nowMs() - beganMs) / 1_000;
  console.error(`  ${app.name}, three starts and soaks: ${seconds.toFixed(1)} s`);
  return seconds;
}

/** claudecluster's processes by their cgroups. The first match counts, and the application has none. */
const roles = Object.entries({
  client: new RegExp(commandUnit),
  daemon: /\/claudecluster\.service/,
  root: /\/claudecluster-(queue|start|watch|helper|guard)\b/,
  sandbox: /\/claudecluster-(?!service@)/,
});

/** The peak memory of the largest process of each role. */
export type Peaks = Record<string, number>;

function peaksOf(processes: TracedProcess[]): Peaks {
  const peaks: Peaks = Object.fromEntries(roles.map(([role]) => [role, 0]));
  for (const { cgroup, peakBytes } of processes) {
    const [role] = roles.find(([, pattern]) => pattern.test(cgroup)) ?? [];
    if (role !== undefined) peaks[role] = Math.max(peaks[role] ?? 0, peakBytes);
  }
  return peaks;
}

export interface ScaleCosts {
  cpuSeconds: number;
  firstPeaks: Peaks;
  changePeaks: Peaks;
}

/** Deploys the application and changes one file. Tracing slows that down, so this returns no elapsed time. */
export async function measureScale(run: Run): Promise<ScaleCosts> {
  const traced = async (version: number): Promise<Cost & { peaks: Peaks }> => {
    const endTrace = traceMachines(machinesOf(run));
    const cost = await deploy(run, version);
    return { ...cost, peaks: peaksOf(endTrace()) };
  };
  const [first, change] = [await traced(1), await traced(2)];
  return { cpuSeconds: change.cpuSeconds, firstPeaks: first.peaks, changePeaks: change.peaks };
}
