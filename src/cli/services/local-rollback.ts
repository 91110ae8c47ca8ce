/** `claudecluster rollback --local`: plans, asks, and rolls a service back on this host alone (design/instances.md). */

import { existsSync } from 'node:fs';
import { probeLoopback } from '../../agent/services/health/probe.ts';
import { createSystemdHost } from '../../agent/systemd/host.ts';
import { readBootId } from '../../base/boot.ts';
import { createDisk } from '../../base/files.ts';
import { checkServiceName, deploymentId } from '../../base/service-names.ts';
import { type Context, configFile, jsonLine, printResult } from '../../client/context.ts';
import { type ExitCode, exit, exitOfError } from '../../client/exit-codes.ts';
import { type Line, line, short, span } from '../../client/render/text.ts';
import { plainOutput } from '../../client/services/error-line.ts';
import { noteLine } from '../../client/services/plan-text.ts';
import { versionText } from '../../client/services/words.ts';
import { isInstalled, loadNodeConfig, type NodeConfig } from '../../config/node.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { markLocalRollback } from '../../guard/service/releases/local-rollback-mark.ts';
import { asRequestError } from '../../guard/service/requests/requests.ts';
import { type LocalPlan, planLocalRollback } from '../../operator/local-rollback/choose-release.ts';
import { type LocalResult, runLocalRollback } from '../../operator/local-rollback/run.ts';
import type { ServiceHost } from '../../services/service-host.ts';
import { createSupervisedHost } from '../../supervisor/services/host.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { createHostDisk } from '../../systemd/program-ports.ts';
import { withAuditEntries } from '../compose/audit-manual-command.ts';
import { quiet } from '../compose/cluster-queries.ts';
import { checkConsent, isConfirmed } from '../consent.ts';
import { requireRoot } from '../host/preconditions.ts';
import type { ChangeOptions } from './flags.ts';

const clusterFlags = {
  via: '--via',
  detach: '--detach',
  again: '--again',
  canary: '--canary',
  canaryFor: '--canary-for',
  onFailure: '--on-failure',
  summary: '--summary',
};
const shownLines = 10;

export async function rollBackLocally(
  ctx: Context,
  service: string,
  version: string | undefined,
  options: ChangeOptions,
): Promise<ExitCode> {
  try {
    const [, flag] = Object.entries(clusterFlags).find(([name]) => options[name] !== undefined) ?? [];
    if (flag !== undefined)
      throw new ClusterError('usage', `${flag} does not apply to --local, which changes one host`);
    checkServiceName(service);
    checkConsent(ctx, options, 'rollback', ['rollback', service, version, '--local']);
    return await planAndRun(ctx, service, version, options);
  } catch (thrown) {
    if (!options.json) throw thrown;
    // The last JSON line always has an outcome.
    const error = asClusterError(thrown);
    const code = exitOfError(error.code);
    await jsonLine(ctx, {
      service,
      outcome: code === exit.refused || code === exit.usage ? 'refused' : 'failed',
      error,
    });
    return code;
  }
}

function loadConfig(ctx: Context, options: ChangeOptions): NodeConfig {
  const what = 'roll a service back on this host';
  const isDefault = !(options.config ?? ctx.env.CLAUDECLUSTER_CONFIG);
  if (isDefault && existsSync(hostPaths().package)) requireRoot(what);
  const file = configFile(ctx, options, 'node');
  let config: NodeConfig;
  try {
    config = loadNodeConfig(file);
  } catch (thrown) {
    const next =
      'run it on the host without --config and CLAUDECLUSTER_CONFIG; in `dev up`, pass --config DIR/NODE/config.yaml';
    const detail = { seen: asClusterError(thrown).message, next };
    throw isDefault ? thrown : new ClusterError('config', '--local needs the configuration of a node', detail, thrown);
  }
  if (isInstalled(config)) requireRoot(what);
  return config;
}

function hostOf({ clock, program }: Context, config: NodeConfig): ServiceHost {
  if (isInstalled(config)) return createSystemdHost({ paths: hostPaths(), clock });
  return createSupervisedHost({ base: config.base, program, clock, logger: quiet, keepReleases: config.keepReleases });
}

async function planAndRun(
  ctx: Context,
  service: string,
  version: string | undefined,
  options: ChangeOptions,
): Promise<ExitCode> {
  const config = loadConfig(ctx, options);
  const { nodeId } = config;
  const { clock } = ctx;
  const host = hostOf(ctx, config);
  const base = host.baseOf(service);
  if (!existsSync(base)) {
    const seen = `its services: ${host.names().join(', ') || 'none'}`;
    throw new ClusterError('not-found', `${nodeId} has no service ${service}`, { seen });
  }
  const plan = await planLocalRollback(base, service, version);
  const { knownGood, ...shown } = { nodeId, ...plan };
  await printResult(ctx, options, options.dryRun ? shown : { plan: shown }, planLines(nodeId, plan, options));
  if (options.plan !== undefined) requirePlan(plan, options.plan);
  if (options.dryRun) return exit.done;
  if (!isConfirmed(options)) {
    if (!(await ctx.ask('Roll back? [y/N] '))) {
      await ctx.stderr.write('Cancelled. No service was changed.\n');
      return exit.done;
    }
    requirePlan(await planLocalRollback(base, service, version), plan.planHash);
  }

  const id = deploymentId(service, clock.wallIso(), clock.randomId(4));
  // The daemon must be able to read what root creates.
  process.umask(0o022);
  try {
    const disk = isInstalled(config) ? createHostDisk() : createDisk();
    markLocalRollback(base, { id, release: plan.target.buildHash }, knownGood, disk);
  } catch (thrown) {
    throw asRequestError(thrown, `cannot record the rollback of ${service}; nothing was changed`);
  }
  const what = `service ${service}: ${plan.from.version} to ${plan.target.version} ${plan.target.buildHash}`;
  const run = {
    plan,
    id,
    host,
    clock,
    logger: quiet,
    probe: probeLoopback,
    bootId: readBootId(),
    interrupted: ctx.interrupts(),
  };
  // From here on this process acts as the daemon's user, and root's queue does the work.
  const result = await withAuditEntries(
    ctx,
    options,
    { verb: 'rollback', method: 'rollback --local', what, outcomeOf },
    () => runLocalRollback(run),
  );
  await printResult(
    ctx,
    options,
    { service, nodeId, target: plan.target, ...result },
    resultLines(nodeId, plan, result),
  );
  return result.outcome === 'committed' ? exit.done : exit.failed;
}

const outcomeOf = ({ outcome }: LocalResult): string => (outcome === 'committed' ? 'done' : outcome);

function requirePlan({ planHash }: LocalPlan, wanted: string): void {
  if (planHash.startsWith(wanted)) return;
  const detail = { seen: `plan ${short(planHash)}`, wanted: `plan ${short(wanted)}` };
  throw new ClusterError('refused', 'the plan has changed', { ...detail, next: 'review the new plan with --dry-run' });
}

function planLines(nodeId: string, plan: LocalPlan, { dryRun, verbose }: ChangeOptions): Line[] {
  const { service, from, target, notes, planHash } = plan;
  const change = `${service} will change from ${versionText(from, target)} to ${versionText(target, from)} on ${nodeId} only.`;
  return [
    [span(change), span(`  release ${short(target.buildHash)}`, 'dim')],
    ...notes.map(noteLine),
    ...(dryRun || verbose ? [line(`To run exactly this plan, pass --plan ${short(planHash)}`)] : []),
  ];
}

function resultLines(nodeId: string, { service, target }: LocalPlan, result: LocalResult): Line[] {
  const { outcome, instance, failure } = result;
  const state =
    instance.reason && instance.state !== 'stopped' ? `${instance.state}: ${instance.reason}` : instance.state;
  const runs = `${nodeId} has ${service} ${instance.version} (${state}).`;
  if (outcome === 'committed')
    return [line(runs, 'good'), line('The cluster leaves it there until the next deploy or rollback.')];
  return [
    ...(failure === null ? [] : [line(`${target.version} failed and was rolled back: ${failure.seen}`, 'bad')]),
    ...(failure?.evidence ?? []).slice(-shownLines).map((text) => [span('  | ', 'dim'), span(plainOutput(text))]),
    line(`${runs}  Log: claudecluster logs ${service} --node ${nodeId}`),
  ];
}
