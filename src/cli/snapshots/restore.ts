/** `snapshots restore`: choose, plan, confirm, install missing packages, and follow. The leader does the rest. */
import { checkServiceName } from '../../base/service-names.ts';
import { shellWord } from '../../base/shell.ts';
import { type Context, jsonLine, printLines, printRemark, printResult } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { parseWhen } from '../../client/moment-option.ts';
import { line } from '../../client/render/text.ts';
import {
  call,
  commandOf,
  follow,
  type Scope,
  type SnapshotOptions,
  start,
} from '../../client/services/snapshot-calls.ts';
import { idText, overlayLines, snapshotsDetail, snapshotsTable } from '../../client/services/snapshot-text.ts';
import { listText } from '../../client/services/words.ts';
import type { RestoreChoice, RestorePlan, RestoreView } from '../../deploy/snapshots/api.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { When } from '../../ports/moments.ts';
import { confirm, explainOlderLeader, inScope, mayAsk, sealKeys, showing } from './calls.ts';
import { utcText } from './moment-text.ts';
import { findLogin, installPackages } from './packages.ts';
import { findReplaced, readReplaced, replacedLines, undoPlanLines } from './replaced.ts';
import { readRestoreFile } from './restore-file.ts';
import { isRunning, nextSteps, outcomeLines, restorePlanLines, versionText } from './restore-text.ts';
import { awaitTasks, reportTasks } from './tasks.ts';

interface RestoreOptions extends SnapshotOptions {
  at?: string;
  undo?: boolean;
  copyOf?: string;
  rename?: true;
  skipFailed?: true;
  postgres?: string;
  /** false with --no-start. */
  start?: boolean;
  dryRun?: boolean;
  sudoPasswordFile?: string;
}

const exitOfPhase: Partial<Record<RestoreView['phase'], ExitCode>> = {
  restored: exit.done,
  failed: exit.failed,
  unhealthy: exit.operator,
  'needs-rebuild': exit.operator,
};

function checkId(id: string): string {
  if (/^[0-9a-f]{4,64}$/i.test(id)) return id.toLowerCase();
  throw new ClusterError('usage', 'invalid ID of a snapshot', {
    wanted: 'at least 4 hex digits from `claudecluster snapshots list`',
    next: 'omit it for the newest snapshot; a restore file needs --from',
  });
}

function parseMajor(text: string): number {
  if (/^[1-9]\d$/.test(text)) return Number(text);
  throw new ClusterError('usage', 'invalid value of --postgres', { seen: text, wanted: 'a major version, such as 17' });
}

export async function restore(ctx: Context, service: string, id: string | undefined, options: RestoreOptions) {
  const { undo, from, host, dryRun, yes, copyOf, rename, skipFailed, at, postgres } = options;
  const when = at === undefined ? undefined : parseWhen(at, ctx.clock.wallIso());
  if (rename && when)
    throw new ClusterError('usage', '--rename takes the last state of a service, so it takes no --at');
  if (rename && copyOf === undefined) throw new ClusterError('usage', '--rename needs --copy-of with the old name');
  if (undo && (from ?? host ?? copyOf ?? skipFailed ?? at ?? postgres) !== undefined)
    throw new ClusterError('usage', '--undo takes no --at, --from, --host, --copy-of, --postgres or --skip-failed');
  const postgresMajor = postgres === undefined ? undefined : parseMajor(postgres);
  if (copyOf !== undefined) checkServiceName(copyOf);
  const named = id !== undefined && !undo && { snapshot: checkId(id) };
  if (!dryRun && !yes && !mayAsk({ ctx, options }))
    throw new ClusterError('usage', 'cannot ask for confirmation of the restore', {
      next: 'pass --yes to confirm, or --dry-run to see the plan',
    });
  const stays: Pick<RestoreChoice, 'noStart'> = options.start === false ? { noStart: true } : {};
  return inScope(ctx, service, options, async (scope) => {
    if (undo) return swapBack(scope, id, stays, dryRun);
    const choice: RestoreChoice = {
      ...(await repositoryOf(scope, copyOf)),
      ...named,
      ...stays,
      ...(when && { when }),
      ...(copyOf && { copyOf }),
      ...(rename && { isRename: true }),
      ...(skipFailed && { skipFailed }),
      ...(postgresMajor && { postgresMajor }),
    };
    if (copyOf && copyOf !== service && !named && !when && from === undefined) {
      const code = await saveFirst(scope, copyOf, choice, dryRun);
      if (code !== exit.done) return code;
    }
    return applyPlan(scope, options, choice, await chooseAndPlan(scope, choice));
  });
}

/** Saves the other service, and puts that snapshot into `choice`. If it has several hosts, the leader chooses. */
async function saveFirst(scope: Scope, other: string, choice: RestoreChoice, isDryRun = false): Promise<ExitCode> {
  // The leader refuses that rename, so a snapshot would be in vain.
  if (choice.isRename && !(await scope.session.services.show(other)).stopped) return exit.done;
  if (isDryRun) {
    await printRemark(scope.ctx, `This plan uses an existing snapshot. Without --dry-run, ${other} is saved first.`);
    return exit.done;
  }
  const { host: _, ...options } = scope.options;
  const saving = { ...scope, service: other, options };
  const tasks = await awaitTasks(saving, 'save');
  const [only] = tasks;
  if (tasks.length === 1 && only?.state === 'succeeded') choice.snapshot = only.result.snapshot.id;
  return reportTasks(saving, 'save', tasks);
}

/** The repository of `--from`, which belongs to `owner`, and the host of `--host`. */
export async function repositoryOf(
  scope: Scope,
  owner: string = scope.service,
): Promise<Pick<RestoreChoice, 'access' | 'nodeId'>> {
  const { from, host } = scope.options;
  return {
    ...(from !== undefined && { access: await sealKeys(scope, await readRestoreFile(scope.ctx, from, owner), owner) }),
    ...(host !== undefined && { nodeId: host }),
  };
}

function planOf(scope: Scope, choice: RestoreChoice): Promise<RestorePlan> {
  const planning = call(scope, 'planRestore', choice)
    .catch(explainOlderLeader('isRename', '--rename'))
    .catch(explainOlderLeader('postgresMajor', '--postgres'))
    .catch(explainOlderLeader('"when"', '--at'));
  return showing(scope, 'reading the repository', planning).catch((thrown: unknown) => {
    const { code, message, detail } = asClusterError(thrown);
    const { from } = scope.options;
    if (from === undefined || detail.snapshotsOf === undefined) throw thrown;
    // The leader does not know the name of the file.
    const list = commandOf(scope, `snapshots list ${detail.snapshotsOf} --from ${shellWord(from)}`);
    const next = `name an id that \`${list}\` shows`;
    throw new ClusterError(code, message, { ...detail, next }, thrown);
  });
}

/** The leader answers 'usage' if it cannot tell the host or the snapshot. On a terminal, the user then picks. */
async function chooseAndPlan(scope: Scope, choice: RestoreChoice): Promise<RestorePlan> {
  const { ctx, session, service, options } = scope;
  try {
    return await planOf(scope, choice);
  } catch (thrown) {
    if (asClusterError(thrown).code !== 'usage' || options.yes || !mayAsk(scope)) throw thrown;
    const ask = async (question: string): Promise<string> =>
      (await ctx.askLine(question))?.trim() || Promise.reject(thrown);
    const hosts = (await session.services.recipients(service)).map(({ nodeId }) => nodeId);
    if (choice.nodeId === undefined && hosts.length > 1)
      return chooseAndPlan(scope, { ...choice, nodeId: await ask(`Which of ${listText(hosts)} gets the data? `) });
    if (choice.snapshot !== undefined || (choice.nodeId !== undefined && !hosts.includes(choice.nodeId))) throw thrown;
    const { copyOf, access, nodeId } = choice;
    const repository = { ...(access && { access }), ...(nodeId && { nodeId }) };
    const { snapshots } = await call({ ...scope, service: copyOf ?? service }, 'list', repository);
    const newest = snapshots.filter(
      (one) => one === snapshots.find(({ cluster, nodeId }) => cluster === one.cluster && nodeId === one.nodeId),
    );
    if (newest.length < 2) throw thrown;
    const title = line('Each host has snapshots of its own data. These are the newest:');
    await printLines(ctx, [title, ...snapshotsTable(newest, ctx.clock.wallIso())]);
    return planOf(scope, { ...choice, snapshot: checkId(await ask('ID of the snapshot to restore: ')) });
  }
}

/** An age would move while the user reads the plan. */
function pinnedMoment({ moment }: RestorePlan, asked: When | undefined): { when?: When } {
  if (moment === undefined) return {};
  return {
    when: asked === undefined || asked.kind === 'latest' ? { kind: 'latest' } : { kind: 'time', at: moment.at },
  };
}

async function applyPlan(scope: Scope, options: RestoreOptions, choice: RestoreChoice, first: RestorePlan) {
  const { ctx, service } = scope;
  // A snapshot that completes meanwhile must not replace the confirmed one.
  const { when, ...others } = choice;
  const pinned = { ...others, ...pinnedMoment(first, when), snapshot: first.snapshot.id, nodeId: first.nodeId };
  /** Returns an exit code if the command ends here. */
  const review = async (plan: RestorePlan, login?: string): Promise<ExitCode | null> => {
    const refusals = plan.refusals.filter(({ code }) => code !== 'missing-packages' || login === undefined);
    const shown = { ...plan, refusals };
    const rows = restorePlanLines(shown, ctx.clock.wallIso(), login);
    await printResult(ctx, options, options.dryRun ? shown : { plan: shown }, rows);
    if (refusals.length === 0) return !options.dryRun && (await confirm(scope, 'Restore?')) ? null : exit.done;
    if (options.json && !options.dryRun) await jsonLine(ctx, { service, phase: 'refused', refusals });
    return exit.refused;
  };
  const login = first.missingPackages.length > 0 ? await findLogin(scope, first.nodeId) : undefined;
  let code = await review(first, login);
  if (code === null && login !== undefined) {
    await installPackages(ctx, login, first.missingPackages, options.sudoPasswordFile);
    // The packages take space, and may bring a Python that the release does not fit, or another PostgreSQL.
    const second = await planOf(scope, pinned);
    const isOther = second.release?.buildHash !== first.release?.buildHash || second.loss !== first.loss;
    if (second.refusals.length > 0 || isOther || versionText(second) !== versionText(first))
      code = await review(second);
    pinned.snapshot = second.snapshot.id;
  }
  if (code !== null) return code;
  const id = ctx.clock.randomId(8);
  return conclude(scope, await start(scope, () => call(scope, 'restore', { ...pinned, id })));
}

async function swapBack(
  scope: Scope,
  given: string | undefined,
  stays: Pick<RestoreChoice, 'noStart'>,
  isDryRun = false,
): Promise<ExitCode> {
  const { ctx, service, options } = scope;
  const last = await call(scope, 'restoreStatus', {});
  if (last === null) throw new ClusterError('refused', `${service} has no restore to undo`);
  const cancels = last.phase === 'fetching' && given === undefined && !isDryRun;
  const named = given === undefined ? {} : { data: findReplaced(scope, last.replacedData, given) };
  const plan = cancels ? null : await call(scope, 'planUndo', { ...named, ...stays });
  // With --json, an undo prints one document.
  if (plan && (isDryRun || !options.json))
    await printResult(ctx, options, plan, undoPlanLines(plan, ctx.clock.wallIso()));
  const question = cancels
    ? `Cancel the restore of ${last.moment ? `the moment ${utcText(last.moment.at)}` : `snapshot ${idText(last.snapshot)}`}?`
    : `Stop ${service}, and swap back to the replaced data? The present data is kept.`;
  if (isDryRun || !(await confirm(scope, question))) return exit.done;
  const id = ctx.clock.randomId(8);
  const view = await start(scope, () => call(scope, 'undo', { id, ...stays, ...(plan && { data: plan.data.id }) }));
  if (view.id === id) return conclude(scope, view);
  return printResult(ctx, options, { service, ...view }, `The restore is cancelled. ${service} keeps its data.\n`);
}

function watch(scope: Scope, first: RestoreView): Promise<RestoreView> {
  let shown = '';
  return follow(scope, {
    verb: `restoring on ${first.nodeId}`,
    first,
    async read() {
      const view = await call(scope, 'restoreStatus', {});
      if (view?.id !== first.id)
        throw new ClusterError('conflict', `another command has since restored or removed ${scope.service}`, {
          next: `claudecluster snapshots status ${scope.service}`,
        });
      // A terminal has the phase in its bar.
      if (!scope.ctx.stderr.isTty && isRunning(view) && view.phase !== shown)
        await printRemark(scope.ctx, `${view.nodeId}: ${view.phase}`);
      shown = view.phase;
      return view;
    },
    progressOf: (view) => (isRunning(view) ? (view.progress ?? { step: view.phase }) : null),
    signal: scope.ctx.interrupts(),
  });
}

/** The report is complete without the service and the host's addresses. */
async function reportOf(scope: Scope, view: RestoreView) {
  const { session, service } = scope;
  const now = isRunning(view) ? null : await session.services.show(service).catch(() => null);
  const status = now?.restore?.awaitsResume ? await session.control.status().catch(() => null) : null;
  const addresses = status?.nodes.find(({ nodeId }) => nodeId === view.nodeId)?.publicAddresses ?? [];
  const steps = nextSteps(scope, view, now, addresses);
  return { document: { ...view, steps }, rows: outcomeLines(service, view, steps) };
}

async function conclude(scope: Scope, started: RestoreView): Promise<ExitCode> {
  const { document, rows } = await reportOf(scope, await watch(scope, started));
  await printResult(scope.ctx, scope.options, { service: scope.service, ...document }, rows);
  return exitOfPhase[document.phase] ?? exit.detached;
}

/** `snapshots status`: where a user returns after an interrupt or a lost connection. */
export async function showStatus(scope: Scope): Promise<ExitCode> {
  const { ctx, session, service, options } = scope;
  const latest = await call(scope, 'restoreStatus', {});
  const report = latest && (await reportOf(scope, await watch(scope, latest)));
  const view = await session.services.show(service);
  const { snapshots = null } = view;
  const replacedData = await readReplaced(scope);
  return printResult(ctx, options, { service, snapshots, restore: report?.document ?? null, replacedData }, [
    line(`Snapshots of ${service} are ${snapshots === null ? 'off' : 'on'}.`),
    ...snapshotsDetail(view, ctx.clock.wallIso()),
    ...overlayLines(view),
    ...(report === null ? [] : [[], line('Last restore:', 'bold'), ...report.rows]),
    ...replacedLines(scope, replacedData),
  ]);
}
