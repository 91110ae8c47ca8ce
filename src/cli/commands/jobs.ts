/** `claudecluster jobs …` */

import { Option } from 'commander';
import { checkServiceName, isPartName, partNameRule } from '../../base/service-names.ts';
import { type Context, type GlobalOptions, printRemark, printResult, withSession } from '../../client/context.ts';
import { parseCount } from '../../client/duration.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { line } from '../../client/render/text.ts';
import { jobErrorLine } from '../../client/services/error-line.ts';
import { jobsLines, nextText, runLine, type ServiceJobs, stopLine } from '../../client/services/jobs-text.ts';
import { collectLogs } from '../../client/services/logs.ts';
import { adviseOnOutput } from '../../client/services/output-advice.ts';
import { adviceOptionsOf } from '../../client/services/partial.ts';
import type { Session } from '../../client/session.ts';
import { findSchedule, type ScheduleRequest } from '../../deploy/schedules/api.ts';
import type { RunView, ScheduleView, ServiceControl } from '../../deploy/service-api.ts';
import { asClusterError, ClusterError, isTransient } from '../../errors.ts';
import { type CliCommand, type Register, withGlobals, withVia } from '../register.ts';
import { type EnvOption, envOption, onService, serviceOf, withNamedService } from '../services/service-argument.ts';

const runExitCodes = `
Exit codes: 0 succeeded, or started with --detach · 1 unexpected error · 2 usage · 3 refused · 4 failed
            5 the result is unknown · 6 interrupted or connection lost (the run continues)`;
const stopExitCodes = `
Exit codes: 0 ended, or nothing was running · 1 unexpected error · 2 usage · 3 refused · 5 the result is unknown
            6 interrupted, or the host has not confirmed it (the leader repeats the stop)`;
const searchedLines = 2_000;
/** Most runs are short, so the first polls are quick. */
const pollMs = { first: 50, last: 500 };
/** A change of the leader takes less, ms. */
const outageMs = 60_000;
/** A host kills a run 10 s after the stop, so one that takes this long is not answering, ms. */
const stopWaitMs = 45_000;

interface StopOptions extends GlobalOptions {
  run?: string;
  all?: boolean;
}

export const register: Register = (program) => {
  const jobs = withGlobals(program.command('jobs'))
    .description('list, run, stop, pause and resume the scheduled jobs of a service')
    .examples('claudecluster jobs shop', 'claudecluster jobs run shop cleanup');
  withVia(withGlobals(jobs.command('list', { isDefault: true })))
    .description('show schedules, next times and recent runs (the default)')
    .argument('[NAME]', 'the service (default: the one in this directory, or else all)')
    .addOption(envOption())
    .option('--limit <count>', 'maximum number of runs of each schedule (default: 5, with --json all that are kept)')
    .examples('claudecluster jobs shop', 'claudecluster jobs list shop --limit 20 --json')
    .runs(list, '');
  const add = (name: string, description: string): CliCommand =>
    withNamedService(withVia(withGlobals(jobs.command(name))))
      .description(description)
      .argument('<SCHEDULE>', 'a name under `schedule` in its manifest')
      .examples(`claudecluster jobs ${name} shop cleanup`);
  add('run', 'start a job now, even if it is paused, and wait for its result')
    .option('--detach', 'return when it is started (default: wait)')
    .runs(onService(run), runExitCodes);
  add('stop', 'end a run with SIGTERM, and 10 s later SIGKILL; the service and the schedule continue')
    .option('--run <id>', 'with `overlap`: the run to end (default: the only one)')
    .addOption(
      new Option('--all', 'with `overlap`: end every run (default: refuse if there are several)').conflicts('run'),
    )
    .runs(onService(stop), stopExitCodes);
  add('pause', 'start no more runs until `jobs resume`; a run that has begun continues').runs(
    onService((ctx, service, schedule: string, options: GlobalOptions) =>
      change(ctx, { service, schedule, action: 'pause' }, options),
    ),
    '',
  );
  add('resume', 'end a pause; the due times of the pause are not caught up')
    .option('--from-now', 'after a clock was wrong, allow due times that have started before (default: never)')
    .runs(
      onService((ctx, service, schedule: string, options: GlobalOptions & { fromNow?: boolean }) =>
        change(ctx, { service, schedule, action: options.fromNow ? 'rewind' : 'resume' }, options),
      ),
      '',
    );
};

async function list(ctx: Context, given: string | undefined, options: GlobalOptions & EnvOption & { limit?: string }) {
  const byDefault = options.json ? Infinity : 5;
  const limit = options.limit === undefined ? byDefault : parseCount(options.limit, '--limit');
  const isAll =
    (given ?? options.env) === undefined &&
    (await import('../../project/manifest/manifest.ts')).findManifest(ctx.cwd) === null;
  const name = isAll ? undefined : checkServiceName(await serviceOf(ctx, given, options));
  const found = await withSession(ctx, options, async ({ services }): Promise<ServiceJobs[]> => {
    const all =
      name === undefined
        ? (await services.list()).map(({ name: service, schedules = [] }) => ({ service, schedules }))
        : [{ service: name, schedules: await services.schedules(name) }];
    return all.flatMap(({ service, schedules }) =>
      schedules.map((one) => ({ service, ...one, runs: one.runs.slice(0, limit) })),
    );
  });
  return printResult(ctx, options, found, jobsLines(found, name));
}

function requestOf(ctx: Context, request: Omit<ScheduleRequest, 'by'>): ScheduleRequest {
  checkServiceName(request.service);
  if (isPartName(request.schedule)) return { ...request, by: ctx.user };
  throw new ClusterError('usage', 'invalid name of a schedule', { seen: request.schedule, wanted: partNameRule });
}

async function change(ctx: Context, wanted: Omit<ScheduleRequest, 'by'>, options: GlobalOptions): Promise<ExitCode> {
  const request = requestOf(ctx, wanted);
  const { service, schedule } = request;
  const view = await withSession(ctx, options, ({ services }) => services.changeSchedule(request));
  const text = view.paused
    ? `${schedule} of ${service} is paused. Continue with: claudecluster jobs resume ${service} ${schedule}`
    : `${schedule} of ${service} is resumed. Next: ${nextText(view)}`;
  const warning = view.stalled === undefined ? [] : [line(view.stalled, 'warn')];
  return printResult(ctx, options, { service, ...view }, [line(text), ...warning]);
}

async function run(ctx: Context, service: string, schedule: string, options: GlobalOptions & { detach?: boolean }) {
  const id = ctx.clock.randomId(8);
  const request = requestOf(ctx, { service, schedule, action: 'run', id });
  const result = await withSession(ctx, options, async (session) => {
    const { services } = session;
    const askedMs = ctx.clock.nowMs();
    const { runs } = await services.changeSchedule(request).catch((thrown: unknown) => {
      const error = asClusterError(thrown);
      if (error.code !== 'unavailable') throw error;
      const next = `check with \`claudecluster jobs ${service}\` whether the run started before you try again`;
      throw new ClusterError('unavailable', error.message, { ...error.detail, next }, error);
    });
    const started = runs.find((one) => one.id === id) as RunView;
    if (options.detach) return started;
    await printRemark(
      ctx,
      `${schedule} runs on ${started.nodeId}. Log: claudecluster logs ${service} --job ${schedule}`,
    );
    const ended = await waitForResult(ctx, services, service, started);
    if (ended.state === 'failed') await explainFailure(ctx, session, { service, ...ended }, askedMs);
    return ended;
  });
  await printResult(ctx, options, { service, ...result }, [runLine(service, result)]);
  if (options.detach || result.state === 'succeeded') return exit.done;
  return result.state === 'running' ? exit.detached : result.state === 'lost' ? exit.operator : exit.failed;
}

async function stop(ctx: Context, service: string, schedule: string, options: StopOptions): Promise<ExitCode> {
  const request = requestOf(ctx, { service, schedule, action: 'stop' });
  const runs = await withSession(ctx, options, async ({ services }) => {
    const chosen = chooseRuns(service, findSchedule(await services.schedules(service), request), options);
    for (const { id, nodeId, state } of chosen) {
      if (state !== 'running') continue;
      await services.changeSchedule({ ...request, id }).catch(explainOlderLeader);
      await printRemark(ctx, `Stopping ${schedule} on ${nodeId}`);
    }
    return Promise.all(chosen.map((one) => waitForResult(ctx, services, service, one, stopWaitMs)));
  });
  const lines =
    runs.length > 0 ? runs.map((one) => stopLine(service, one)) : [line(`${schedule} of ${service} is not running`)];
  await printResult(ctx, options, { service, schedule, runs }, lines);
  if (runs.some(({ state }) => state === 'running')) return exit.detached;
  return runs.some(({ state }) => state === 'lost') ? exit.operator : exit.done;
}

/** Of several runs only one may hang, so the user must say which ones lose their work. */
function chooseRuns(service: string, { name, runs }: ScheduleView, options: StopOptions): RunView[] {
  const running = runs.filter(({ state }) => state === 'running');
  const seen = running.map(({ id, nodeId, startedAt }) => `${id} on ${nodeId} since ${startedAt}`).join('\n');
  if (options.run !== undefined) {
    const named = runs.find(({ id }) => id === options.run);
    if (named !== undefined) return [named];
    const next = `\`claudecluster jobs ${service} --json\` has the ids`;
    throw new ClusterError('not-found', `${name} of ${service} has no run with this id`, {
      ...(seen && { seen }),
      next,
    });
  }
  if (running.length <= 1 || options.all) return running;
  const next = 'add --run ID to end one of them, or --all';
  throw new ClusterError('usage', `${name} of ${service} has ${running.length} runs in progress`, { seen, next });
}

/** The client has checked the request, so only a leader of 0.9.0 finds it invalid. */
function explainOlderLeader(thrown: unknown): never {
  const error = asClusterError(thrown);
  if (error.code !== 'usage') throw error;
  const next = 'upgrade the cluster with `claudecluster setup`';
  throw new ClusterError('refused', "the leader's release cannot stop a run", { next }, error);
}

/** A run's record has no output, because viewers and notifications get it. So this reads the log, with the user's rights. */
async function explainFailure(
  ctx: Context,
  session: Session,
  run: RunView & { service: string },
  askedMs: number,
): Promise<void> {
  const { service, schedule: job, nodeId } = run;
  if (!nodeId) return;
  const sinceMs = Math.ceil(ctx.clock.nowMs() - askedMs) + pollMs.last;
  const logs = await collectLogs(session, { service, job, nodes: [nodeId], sinceMs, limit: searchedLines }).catch(
    () => null,
  );
  const output = logs?.lines.map(({ text }) => text) ?? [];
  const cause = jobErrorLine(output);
  if (cause !== '') await printRemark(ctx, `Its last error: ${cause}`);
  const options = await adviceOptionsOf(session, service);
  for (const advice of adviseOnOutput(output, options)) await printRemark(ctx, `Note: ${advice}`);
}

/** Returns the run as it was last seen if the user interrupts, after `limitMs`, or if the cluster no longer shows it. */
async function waitForResult(
  ctx: Context,
  services: ServiceControl,
  service: string,
  started: RunView,
  limitMs = Infinity,
) {
  const interrupted = ctx.interrupts();
  const sinceMs = ctx.clock.nowMs();
  let seen = { run: started, atMs: sinceMs };
  while (seen.run.state === 'running' && ctx.clock.nowMs() - seen.atMs < outageMs) {
    const waitedMs = ctx.clock.nowMs() - sinceMs;
    if (waitedMs >= limitMs) break;
    await ctx.clock.sleep(Math.min(pollMs.first + waitedMs / 20, pollMs.last), interrupted);
    if (interrupted.aborted) break;
    const schedules = await services.schedules(service).catch((thrown: unknown) => {
      if (isTransient(asClusterError(thrown).code)) return [];
      throw thrown;
    });
    const now = schedules.flatMap(({ runs }) => runs).find(({ id }) => id === started.id);
    if (now !== undefined) seen = { run: now, atMs: ctx.clock.nowMs() };
  }
  return seen.run;
}
