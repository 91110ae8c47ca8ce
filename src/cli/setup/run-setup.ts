/**
 * `claudecluster setup`, from top to bottom (design/membership.md). Its files, in the order of a run:
 * - logins.ts, ssh-process.ts: a RootShell for each host, over the user's ssh
 * - survey.ts, host-facts.ts: what the hosts and the cluster report
 * - roles.ts, addresses.ts, probe.ts: names, roles, and the addresses that really work
 * - plan-setup.ts, host-checks.ts, service-notes.ts, plan-text.ts: the steps, or the problems
 * - apply.ts, host-package.ts: the changes
 */
import { clusterFile } from '../../client/cluster-directory.ts';
import { type Context, jsonLine, printLines, printRemark, printResult, withSession } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { type Line, line } from '../../client/render/text.ts';
import { findSavedCluster } from '../../client/saved-clusters.ts';
import { hostsText, listText } from '../../client/services/words.ts';
import type { ClusterStatus } from '../../cluster/control/status.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { type ConsentOptions, isConfirmed } from '../consent.ts';
import { probesOf } from './addresses.ts';
import { applyPlan } from './apply.ts';
import { type HostPackage, openHostPackage } from './host-package.ts';
import { interrupted, readSudoPassword } from './logins.ts';
import { openHosts } from './open-hosts.ts';
import { planSetup, type SetupPlan } from './plan-setup.ts';
import { planLines } from './plan-text.ts';
import { runProbes } from './probe.ts';
import { assignRoles, peersOf } from './roles.ts';
import type { RootShell } from './root-shell.ts';
import { type Hosts, survey } from './survey.ts';

export interface SetupOptions extends ConsentOptions {
  name?: string;
  clusterId?: string;
  closePorts?: boolean;
  sudoPasswordFile?: string;
}

export interface SetupDeps {
  hosts: Hosts;
  hostPackage: HostPackage;
  signal: AbortSignal;
}

/** Runs the command against real hosts. Throws ClusterError. */
export async function setupOverSsh(ctx: Context, named: string[], options: SetupOptions): Promise<ExitCode> {
  const sudoPassword = await readSudoPassword(ctx, options.sudoPasswordFile);
  const hostPackage = await openHostPackage(ctx);
  const signal = ctx.interrupts();
  const { hosts, close } = openHosts(ctx, { signal, sudoPassword });
  try {
    return await runSetup(ctx, { hosts, hostPackage, signal }, named, options);
  } finally {
    close();
  }
}

/** Throws ClusterError. */
export async function runSetup(
  ctx: Context,
  deps: SetupDeps,
  named: string[],
  options: SetupOptions,
): Promise<ExitCode> {
  const { json = false, dryRun = false } = options;
  await printRemark(ctx, `checking ${named.length > 0 ? listText(named) : 'the saved hosts'}`);
  const plan = await gatherAndPlan(ctx, deps, named, options).finally(() => {
    if (deps.signal.aborted) throw interrupted();
  });
  const { name, problems, steps } = plan;
  await (json ? jsonLine(ctx, dryRun ? plan : { plan }) : printLines(ctx, planLines(plan, dryRun)));
  if (problems.length > 0) {
    const count = problems.length === 1 ? '1 problem' : `${problems.length} problems`;
    if (dryRun) return exit.refused;
    await printResult(ctx, options, { outcome: 'refused', name, problems }, `${count}. Nothing was changed.\n`);
    return exit.refused;
  }
  if (steps.length === 0 && !dryRun) await statusThroughFile(ctx, name);
  if (steps.length === 0 && !(json && dryRun)) {
    const operator = findSavedCluster(ctx.env, name)?.identity.name;
    const text = [...operatorLines(operator), line(`${name} is up to date. Nothing was changed.`)];
    return printResult(ctx, options, { outcome: 'unchanged', name, operator }, text);
  }
  if (dryRun) return exit.done;
  if (!(await confirm(ctx, plan, options))) {
    await printRemark(ctx, 'Nothing was changed.');
    return exit.done;
  }
  const { hostPackage, signal } = deps;
  for (const arch of new Set(steps.flatMap((step) => (step.do === 'install' ? step.arch : [])))) {
    await printRemark(ctx, `preparing the package for ${arch}`);
    await hostPackage.prepare(arch);
  }
  await applyPlan({ ctx, hostPackage, signal, json, shellOf: deps.hosts.shell, asks: !isConfirmed(options) }, plan);
  return conclude(ctx, plan, options);
}

async function gatherAndPlan(
  ctx: Context,
  deps: SetupDeps,
  named: string[],
  options: SetupOptions,
): Promise<SetupPlan> {
  const { hosts, hostPackage } = deps;
  const found = await survey(ctx, hosts, named, options);
  const { members } = assignRoles(found);
  // A host of another system may lack the programs, and the plan refuses it anyway.
  const shellOf = (nodeId: string): RootShell => {
    const { destination = '', arch } = members.find((one) => one.nodeId === nodeId)?.host ?? {};
    return arch === '' ? async () => ({ code: 0, stdout: '', stderr: '' }) : hosts.shell(destination);
  };
  const reached = await runProbes(probesOf(peersOf(members)), shellOf, ctx.clock);
  const nowMs = Date.parse(ctx.clock.wallIso());
  return planSetup({ survey: found, reached, own: hostPackage, nowMs, closePorts: options.closePorts });
}

async function confirm(ctx: Context, plan: SetupPlan, options: SetupOptions): Promise<boolean> {
  if (options.plan !== undefined && !plan.planHash.startsWith(options.plan)) {
    const [seen, wanted] = [plan.planHash.slice(0, 12), options.plan].map((hash) => `plan ${hash}`) as [string, string];
    throw new ClusterError('refused', 'the plan has changed', { seen, wanted, next: 'review it with --dry-run' });
  }
  if (plan.isAssumed && options.yes && options.plan === undefined) {
    throw new ClusterError('usage', 'with --yes, name the cluster that these hosts belong to', {
      next: `--name ${plan.name} adds them to that cluster\n--name NEW creates a separate cluster`,
    });
  }
  return (
    isConfirmed(options) || ctx.ask(plan.isAssumed ? `Add to the cluster ${plan.name}? [y/N] ` : 'Continue? [y/N] ')
  );
}

/** Connects as `deploy` will, so that a closed way shows now. */
function statusThroughFile(ctx: Context, name: string): Promise<ClusterStatus> {
  return withSession(ctx, { config: clusterFile(ctx.env, name) }, ({ control }) => control.status()).catch(
    (thrown: unknown) => {
      const { code, message, detail } = asClusterError(thrown);
      throw new ClusterError(code, `${name} is set up, but this computer cannot reach it: ${message}`, detail, thrown);
    },
  );
}

const operatorLines = (operator: string | undefined): Line[] =>
  operator === undefined ? [] : [line(`Your name in the audit log and for \`certs revoke\` is ${operator}`)];

async function conclude(ctx: Context, { name, hosts }: SetupPlan, options: SetupOptions): Promise<ExitCode> {
  const status = await statusThroughFile(ctx, name);
  const file = clusterFile(ctx.env, name);
  const saved = findSavedCluster(ctx.env, name);
  const operator = saved?.identity.name;
  const flag = saved?.selected ? '' : ` --cluster ${name}`;
  const size = status.nodes.length > 1 ? `, with ${hostsText(status.nodes.length)}` : '';
  const warning = line('CLAUDECLUSTER_CONFIG is set, and takes precedence over saved clusters.', 'warn');
  return printResult(ctx, options, { outcome: 'done', name, clusterId: status.cluster.id, file, operator, hosts }, [
    line(''),
    line(`${name} is ready${size}. Your operator's file is ${file}`, 'good'),
    ...operatorLines(operator),
    ...(ctx.env.CLAUDECLUSTER_CONFIG ? [warning] : []),
    line(`Next, in your application's directory: claudecluster deploy${flag}`),
  ]);
}
