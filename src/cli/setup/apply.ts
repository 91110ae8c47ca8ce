/** Runs the steps of a plan, with the same commands that an operator would run on the hosts. */

import { readFileSync } from 'node:fs';
import pMap from 'p-map';
import { z } from 'zod';
import { parseOrNull } from '../../base/parse-as.ts';
import { type Context, jsonLine, printLines, printRemark } from '../../client/context.ts';
import { line } from '../../client/render/text.ts';
import { listSavedClusters, saveCluster, selectCluster } from '../../client/saved-clusters.ts';
import { secondsText } from '../../client/services/words.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { firewallScript } from '../../systemd/firewall.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { hostOf } from '../host/host-check.ts';
import { installWithApt } from './apt.ts';
import { revokeToken, runWithToken, underLock } from './host-commands.ts';
import { keyFile } from './host-facts.ts';
import type { HostPackage } from './host-package.ts';
import { interrupted } from './logins.ts';
import { type PlannedHost, routesOf, type SetupPlan, type Step } from './plan-setup.ts';
import { concurrency } from './probe.ts';
import { askHost, lastLines, outputOf, type RootShell } from './root-shell.ts';
import { type StatusView, statusSchema } from './survey.ts';
import { createUpdateLog } from './update-log.ts';

export interface ApplyDeps {
  ctx: Context;
  shellOf(destination: string): RootShell;
  hostPackage: Pick<HostPackage, 'install'>;
  signal: AbortSignal;
  json: boolean;
  /** Whether the user confirms that the recovery key is stored. Otherwise printing it is enough. */
  asks: boolean;
}

interface Run extends ApplyDeps {
  plan: SetupPlan;
  startedMs: number;
  /** The voter that runs the commands for the cluster. */
  voter: PlannedHost;
  /** The host with a recovery key that was shown, and that the user has not confirmed yet. */
  keyHost: PlannedHost | null;
}

const anything = z.unknown();
const startMs = 360_000;

/** $1 is the file, and the rest is `init`. The key survives a lost connection, and never reaches a log. */
const initScript = `file=$1; shift; (umask 077; : > "$file"); "$@" >> "$file" && exit; code=$?; cat "$file"; rm -f "$file"; exit $code`;

/** Throws ClusterError, which names the host. A later run continues from what the hosts then report. */
export async function applyPlan(deps: ApplyDeps, plan: SetupPlan): Promise<void> {
  const [voter] = plan.hosts;
  if (voter === undefined) return;
  const run: Run = { ...deps, plan, voter, startedMs: deps.ctx.clock.nowMs(), keyHost: null };
  for (const batch of batchesOf(plan)) {
    const failures: unknown[] = [];
    // After a failure, the steps that have begun end before the connections close.
    const attempt = async (step: Step): Promise<unknown> =>
      failures.length === 0 && runStep(run, step).catch((thrown: unknown) => failures.push(thrown));
    await pMap(batch, attempt, { concurrency });
    if (failures.length > 0) throw failures[0];
  }
  await confirmKey(run);
}

const hostOfStep = ({ hosts }: SetupPlan, step: Step): PlannedHost =>
  hosts.find(({ nodeId }) => nodeId === step.nodeId) as PlannedHost;

/** Groups the steps that may run at once: those that touch neither a running node nor the Raft group. */
function batchesOf(plan: SetupPlan): Step[][] {
  const kindOf = (step: Step | undefined): string | null => {
    if (step === undefined) return null;
    const { isNode, role } = hostOfStep(plan, step);
    const isHarmless =
      step.do === 'join' ? role === 'worker' : ['install', 'packages', 'close-ports'].includes(step.do) && !isNode;
    return isHarmless ? step.do : null;
  };
  const batches: Step[][] = [];
  for (const step of plan.steps) {
    const last = batches.at(-1);
    if (kindOf(step) !== null && kindOf(step) === kindOf(last?.[0])) last?.push(step);
    else batches.push([step]);
  }
  return batches;
}

const shellOn = ({ shellOf, signal }: Run, { destination }: PlannedHost): RootShell =>
  underLock(shellOf(destination), signal);

const report = ({ ctx, startedMs }: Run, text: string): Promise<void> =>
  printRemark(ctx, `${secondsText(ctx.clock.nowMs() - startedMs).padStart(7)}  ${text}`);

async function runStep(run: Run, step: Step): Promise<void> {
  const host = hostOfStep(run.plan, step);
  try {
    await execute(run, step, host, shellOn(run, host));
  } catch (thrown) {
    const { code, message, detail } = run.signal.aborted ? interrupted() : asClusterError(thrown);
    const next = [detail.next, 'setup continues where it stopped when you run the same command again'];
    const where = { ...detail, nodeId: host.nodeId, next: next.filter(Boolean).join('\n') };
    throw new ClusterError(code, message, where, thrown);
  }
}

async function execute(run: Run, step: Step, host: PlannedHost, shell: RootShell): Promise<unknown> {
  const { nodeId, address, publicAddresses, role } = host;
  const say = (text: string): Promise<void> => report(run, `${nodeId}: ${text}`);
  const identity = [
    '--node',
    nodeId,
    '--advertise',
    address,
    ...publicAddresses.flatMap((one) => ['--public-address', one]),
  ];
  const id = run.plan.clusterId === undefined ? [] : ['--cluster', run.plan.clusterId];
  switch (step.do) {
    case 'install':
      await say('installing the package');
      for (const text of await run.hostPackage.install(shell, step.arch)) await say(text);
      return;
    case 'packages':
      await say(`installing ${step.packages.join(', ')}`);
      for (const text of await installWithApt(shell, step)) await say(text);
      return;
    case 'close-ports':
      await say('closing the assigned ports');
      return closePorts(run, host, shell, step.spares ? 'spare' : 'close');
    case 'init':
      await say('creating the cluster');
      return outputOf(
        await shell(['sh', '-c', initScript, 'sh', keyFile, 'claudecluster', 'init', ...identity, ...id, '--json']),
        'claudecluster init',
      );
    case 'show-key':
      return showKey(run, host, shell);
    case 'start':
      await say('starting the node');
      outputOf(await shell(['systemctl', 'enable', '--now', '--no-block', 'claudecluster.service']), 'systemctl');
      return untilHealthy(run, nodeId);
    case 'update':
      return update(run, shell, step.acceptsDowntime);
    case 'readvertise':
      await say(`moving to ${address}`);
      await askHost(shell, ['node', 'readvertise', address], anything);
      // The saved address has just stopped working, and a later step may fail.
      return run.plan.steps.some((one) => one.do === 'save' && one.newCertificate) || save(run, false);
    case 'public-address':
      await say(`recording ${publicAddresses.join(' and ')}`);
      return askHost(shell, ['node', 'public-address', ...publicAddresses], anything);
    case 'leave':
      await say('archiving the data of its former node');
      return askHost(shell, ['leave', '--yes'], anything);
    case 'join':
      await say(`joining as a ${role}`);
      return withToken(run, host, ['join', hostOf(run.voter.address), ...identity]);
    case 'promote':
      await say('becoming a voter');
      return withToken(run, host, ['node', 'promote']);
    case 'save':
      return save(run, step.newCertificate);
  }
}

/** A container may have no right to use nftables. That fails only the setup of a user who has asked for it. */
async function closePorts(
  run: Run,
  { nodeId, isNode }: PlannedHost,
  shell: RootShell,
  running: 'spare' | 'close',
): Promise<void> {
  const { code, stderr } = await shell(['sh', '-c', firewallScript(hostPaths(), running)]);
  if (code === 0) return;
  const seen = lastLines(stderr, 1);
  const next = 'let that host use nftables, or make its applications listen on 127.0.0.1';
  if (isNode && running === 'close')
    throw new ClusterError('operator-needed', 'the ports of services stay open', { seen, next });
  await report(run, `${nodeId}: warning: the ports of services stay open (${seen}). Next: ${next}`);
}

const readStatus = (run: Run): Promise<StatusView> => askHost(shellOn(run, run.voter), ['status'], statusSchema);

async function untilHealthy(run: Run, nodeId: string): Promise<void> {
  const { clock } = run.ctx;
  for (const untilMs = clock.nowMs() + startMs; ; await clock.sleep(1_000, run.signal)) {
    const node = (await readStatus(run)).nodes.find((one) => one.nodeId === nodeId);
    if (node?.healthy && node.status === 'active') return;
    if (node !== undefined && clock.nowMs() < untilMs) continue;
    const seen = node === undefined ? 'the cluster has removed it' : (node.reasons[0] ?? node.status);
    throw new ClusterError('unavailable', `${nodeId} did not become healthy`, {
      seen,
      wanted: `a healthy node within ${startMs / 1_000}s`,
      next: 'on its host: journalctl -u claudecluster',
    });
  }
}

/** The leader runs the update, so that of an interrupted run may still be going on, or may have ended meanwhile. */
async function update(run: Run, shell: RootShell, acceptsDowntime: boolean): Promise<void> {
  const before = await readStatus(run);
  const isAlone = before.nodes.length === 1;
  const follow = isAlone ? showStages : quoteLog;
  await report(run, `updating to ${run.plan.target.version}`);
  if (before.update !== null) {
    await report(run, 'waiting for the update that is already running');
    await follow(run, shell, ['updates', 'watch']);
  }
  if ((await readStatus(run)).nodes.every(({ release }) => release?.buildHash === run.plan.target.buildHash)) return;
  if (isAlone) await report(run, `${run.voter.nodeId}: copying and verifying the release`);
  await follow(run, shell, ['update', '--installed', '--yes', ...(acceptsDowntime ? ['--accept-downtime'] : [])]);
}

const quote = ({ ctx }: Run, text: string): Promise<void> => printRemark(ctx, `         | ${text}`);

const incompleteUpdate = (code: number, seen: string): ClusterError =>
  new ClusterError(code === 3 ? 'refused' : 'operator-needed', 'the update did not complete', { seen });

async function quoteLog(run: Run, shell: RootShell, words: string[]): Promise<void> {
  const onLine = (text: string): void => void (text.trim() !== '' && quote(run, text));
  const { code, stdout, stderr } = await shell(['claudecluster', ...words], { onLine });
  if (code !== 0) throw incompleteUpdate(code, lastLines(stdout, 6) || lastLines(stderr, 6));
}

/** The log tells of the order of the nodes and of their leader. On one server, that matters only if the update fails. */
async function showStages(run: Run, shell: RootShell, words: string[]): Promise<void> {
  const log = createUpdateLog();
  const onLine = (text: string): void => {
    const stage = log.read(text);
    if (stage !== null) void report(run, `${run.voter.nodeId}: ${stage}`);
  };
  try {
    const { code } = await shell(['claudecluster', ...words, '--json'], { onLine });
    if (code !== 0) throw incompleteUpdate(code, log.lines.slice(-6).join('\n'));
  } catch (thrown) {
    for (const text of log.lines) await quote(run, text);
    throw thrown;
  }
}

function withToken(run: Run, { destination, nodeId, role }: PlannedHost, words: string[]): Promise<void> {
  const { ctx, shellOf, signal } = run;
  const shells = { voter: shellOf(run.voter.destination), host: shellOf(destination) };
  return runWithToken(
    { ...shells, nodeId, role, clock: ctx.clock, signal, onWait: (text) => report(run, text) },
    words,
  );
}

async function showKey(run: Run, host: PlannedHost, shell: RootShell): Promise<void> {
  const { ctx, json, plan } = run;
  const schema = z.object({ token: z.string(), recoveryKey: z.string(), rootKey: z.string() });
  const created = parseOrNull(outputOf(await shell(['cat', keyFile]), `cat ${keyFile}`), schema);
  if (created === null) return removeKey(run, host);
  const { token, recoveryKey, rootKey } = created;
  // `init` makes a token for any two voters.
  await revokeToken(run.shellOf(run.voter.destination), token);
  const text = [
    line(''),
    line(`The recovery key of ${plan.name}:`),
    line(''),
    line(`  ${recoveryKey}`, 'bold'),
    line(''),
    line('Store it now, such as in a password manager. It is not shown again, and daily operation does not need it.'),
    line(`It decrypts ${rootKey} on ${host.nodeId}. Move that file to a safe place too.`),
    line(''),
  ];
  await (json ? jsonLine(ctx, { recoveryKey, rootKey, nodeId: host.nodeId }) : printLines(ctx, text));
  const failure = ctx.stdout.failure();
  if (failure !== null) throw new ClusterError('disk', 'the recovery key could not be shown', { seen: failure.seen });
  if (run.asks) run.keyHost = host;
  else await removeKey(run, host);
}

async function removeKey(run: Run, host: PlannedHost): Promise<void> {
  outputOf(await shellOn(run, host)(['rm', '-f', keyFile]), `rm ${keyFile}`);
}

/** The question comes last, so that the hosts do not wait for the answer. */
async function confirmKey(run: Run): Promise<void> {
  const { ctx, keyHost } = run;
  if (keyHost === null) return;
  if (await ctx.ask('Have you stored the recovery key above? [y/N] ')) return removeKey(run, keyHost);
  await printRemark(ctx, `Until ${keyHost.nodeId} reboots, the next setup shows the key again.`);
}

async function save(run: Run, newCertificate: boolean): Promise<void> {
  const { ctx, plan } = run;
  const { name } = plan;
  const saved = plan.isNew ? undefined : listSavedClusters(ctx.env).find((one) => one.name === name);
  const holder =
    ctx.user
      .replace(/[^\w.@-]+/g, '-')
      .slice(0, 100)
      .replace(/^[\W_]+|[\W_]+$/g, '') || 'operator';
  const create = async (): Promise<string> =>
    outputOf(
      await shellOn(run, run.voter)(['claudecluster', 'operator', 'create', holder, '--role', 'operator', '--json']),
      'claudecluster operator create',
    );
  await report(run, `saving ${name} on this computer`);
  const [{ nodes }, operatorFile] = await Promise.all([
    readStatus(run),
    newCertificate || saved === undefined ? create() : readFileSync(saved.file, 'utf8'),
  ]);
  saveCluster(ctx.env, { name, operatorFile, replace: true, ...routesOf(nodes, plan.hosts, saved?.hosts) });
  // The next `deploy` is meant for the cluster that was just created, also by a run that was interrupted.
  if (saved === undefined && plan.steps.some((step) => ['show-key', 'join', 'promote'].includes(step.do)))
    selectCluster(ctx.env, name);
}
