/** `snapshots setup`. The restore file is on the disk before any repository has its password. */
import { existsSync, rmSync } from 'node:fs';
import { type Context, printRemark, printResult } from '../../client/context.ts';
import { parseCount, parseDuration } from '../../client/duration.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { line } from '../../client/render/text.ts';
import { noteLine } from '../../client/services/plan-text.ts';
import { call, commandOf, type Scope, type SnapshotOptions } from '../../client/services/snapshot-calls.ts';
import { coverageLines, idText, policyText } from '../../client/services/snapshot-text.ts';
import { nameSome } from '../../deploy/model/task-rules.ts';
import { type RepositoryAccess, roundLimits, type SnapshotCalls } from '../../deploy/snapshots/api.ts';
import { asClusterError, ClusterError, isTransient } from '../../errors.ts';
import type { RoundSettings } from '../../ports/rounds.ts';
import type { RepositoryKeys } from '../../ports/snapshots.ts';
import { findManifest } from '../../project/manifest/manifest.ts';
import { askGit, findRepository, pathBelow } from '../../project/manifest/project.ts';
import { protocol9Needs } from '../../release/service-spec.ts';
import { cronProblem } from '../../services/cron.ts';
import { isUnknownFieldText } from '../../services/previous-texts.ts';
import { checkRegion, readBucketKeys } from './bucket-keys.ts';
import { confirm, inScope, mayAsk, sealKeys, showing } from './calls.ts';
import { isBucket, parseRepository } from './repository.ts';
import { createRestoreFile, newPassword, pathOf, readRestoreFile } from './restore-file.ts';
import { describeRisk } from './risk.ts';

interface SetupOptions extends SnapshotOptions {
  repository?: string;
  restoreFile?: string;
  keysFrom?: string;
  region?: string;
  every?: string;
  keepMoments?: string;
  at?: string;
  keepDaily?: string;
  keepWeekly?: string;
  keepMonthly?: string;
  keepDays?: string;
}

type Setup = SnapshotCalls['setup'];

const incomplete = (service: string): ClusterError =>
  new ClusterError('usage', 'name a repository, and the restore file to create', {
    next: `claudecluster snapshots setup ${service} --repository s3:https://ENDPOINT/BUCKET/${service} --restore-file ~/${service}.restore`,
  });

export async function setup(ctx: Context, service: string, given: SetupOptions): Promise<ExitCode> {
  const options = {
    ...given,
    ...(given.repository !== undefined && { repository: parseRepository(given.repository) }),
  };
  const policy = policyOf(options);
  const { repository, restoreFile, keysFrom, region } = options;
  if (restoreFile === '-' || (!restoreFile && (restoreFile ?? repository ?? keysFrom ?? region) !== undefined))
    throw incomplete(service);
  return inScope(ctx, service, options, async (scope) => {
    const before = (await scope.session.services.show(service)).snapshots;
    const current = before?.repository;
    if (!(await acceptsFewerMoments(scope, before?.rounds, policy))) return exit.done;
    if (restoreFile === undefined) {
      if (current === undefined) throw incomplete(service);
      if (!(await acceptsExpiry(scope, policy))) return exit.done;
      return report(scope, await callSetup(scope, policy), null);
    }
    const file = pathOf(ctx, restoreFile);
    const isNew = !existsSync(file);
    if (isNew) await refusePublishable(scope, file);
    const keys = await (isNew ? newKeys(scope, options, current) : reusedKeys(scope, options, file));
    const question = `Save to ${keys.repository} from now on? The snapshots in ${current} stay, and need their own restore file.`;
    if (current !== undefined && current !== keys.repository && !(await confirm(scope, question))) return exit.done;
    const access = await sealKeys(scope, keys);
    if (isNew) createRestoreFile(file, service, keys);
    else if (!(await acceptsExpiry(scope, { ...policy, access }))) return exit.done;
    const opening = callSetup(scope, { ...policy, access }).catch(async (thrown: unknown) => {
      throw isNew ? await afterFailure(scope, asClusterError(thrown), file, access) : thrown;
    });
    return report(scope, await showing(scope, 'opening the repository', opening), file);
  });
}

/** A leader of 0.9.0 refuses a field that it does not know only in the text of a usage error. */
function callSetup(scope: Scope, request: Setup['request']): Promise<Setup['result']> {
  return call(scope, 'setup', request).catch((thrown: unknown) => {
    const { code, detail } = asClusterError(thrown);
    if (code !== 'usage' || !isUnknownFieldText(detail.seen, 'rounds')) throw thrown;
    throw new ClusterError('refused', 'claudecluster on the leader is too old for --every and --keep-moments', {
      wanted: `${protocol9Needs.version} or newer`,
      next: 'run `claudecluster setup`',
    });
  });
}

/** Without a terminal it goes on, like a lower retention of snapshots. */
async function acceptsFewerMoments(scope: Scope, before: RoundSettings | undefined, { rounds }: Setup['request']) {
  if (before === undefined || rounds?.days === undefined || rounds.days >= before.days) return true;
  const text = `Note: this deletes the moments that are between ${rounds.days} and ${before.days} days old.`;
  if (!scope.options.yes && mayAsk(scope)) return confirm(scope, `${text} Continue?`);
  await printRemark(scope.ctx, text);
  return true;
}

function expiryText({ expiring = [] }: Setup['result']): string | false {
  const names = expiring.toReversed().map((one) => `${idText(one)} of ${one.at.slice(0, 10)}`);
  const count = names.length === 1 ? '1 snapshot' : `${names.length} snapshots`;
  return names.length > 0 && `this lower retention deletes ${count} at the next scheduled one: ${nameSome(names, 5)}`;
}

/** Without a terminal, only the report names them, so that scripts keep working. */
async function acceptsExpiry(scope: Scope, request: Setup['request']): Promise<boolean> {
  if (scope.options.yes || !mayAsk(scope) || Object.keys(request.keep ?? {}).length === 0) return true;
  // The setup itself reports any error.
  const planning = call(scope, 'setup', { ...request, dryRun: true }).then(expiryText, () => false);
  const text = await showing(scope, 'reading the repository', planning);
  return text === false || confirm(scope, `Note: ${text}. Continue?`);
}

function parseInterval(text: string): number {
  if (text === 'off') return 0;
  const ms = /^[\d.]+(ms|s|m|h)$/.test(text) ? parseDuration(text, '--every') : 0;
  if (ms >= roundLimits.leastMs && ms <= roundLimits.mostMs) return ms;
  throw new ClusterError('usage', 'invalid value of --every', { wanted: 'off, or 5s to 24h, such as 30s or 5m' });
}

function roundsOf({ every, keepMoments }: SetupOptions): Pick<Setup['request'], 'rounds'> {
  const days = keepMoments === undefined ? undefined : parseCount(keepMoments, '--keep-moments');
  if (days !== undefined && days > roundLimits.mostDays)
    throw new ClusterError('usage', 'invalid value of --keep-moments', { wanted: `1 to ${roundLimits.mostDays} days` });
  if (every === undefined && days === undefined) return {};
  return { rounds: { ...(every !== undefined && { everyMs: parseInterval(every) }), ...(days && { days }) } };
}

function policyOf(options: SetupOptions): Setup['request'] {
  const { at, keepDaily, keepWeekly, keepMonthly, keepDays } = options;
  const wanted = at === undefined ? null : cronProblem(at);
  if (wanted !== null) throw new ClusterError('usage', 'invalid value of --at', { wanted });
  const counts = Object.entries({ daily: keepDaily, weekly: keepWeekly, monthly: keepMonthly, days: keepDays }).flatMap(
    ([name, text]) => (text === undefined ? [] : [[name, parseCount(text, `--keep-${name}`, 0)]]),
  );
  return { ...(at !== undefined && { at }), keep: Object.fromEntries(counts), ...roundsOf(options) };
}

/** The file opens all snapshots, with the service's secrets. `deploy` recognises it, but git does not. */
async function refusePublishable({ ctx, service }: Scope, file: string): Promise<void> {
  const isInProject = findManifest(ctx.cwd) !== null && pathBelow(ctx.cwd, file) !== null;
  if (!isInProject || findRepository(ctx.cwd) === null) return;
  if ((await askGit(ctx.cwd, ['check-ignore', '--', file], ctx.env)) !== '') return;
  throw new ClusterError('refused', `${file} would be in the project, where git could publish it`, {
    next: `pass --restore-file ~/${service}.restore`,
  });
}

async function newKeys(scope: Scope, options: SetupOptions, current: string | undefined): Promise<RepositoryKeys> {
  const { repository, keysFrom, region } = options;
  if (repository === undefined) throw incomplete(scope.service);
  if (repository === current)
    throw new ClusterError('usage', `${scope.service} already uses this repository, and a new file would not open it`, {
      next: 'pass its restore file; if that is lost, name another repository, such as a new path in the bucket',
    });
  const keys = { repository, password: newPassword() };
  if (!isBucket(repository)) {
    if ((keysFrom ?? region) === undefined) return keys;
    throw new ClusterError('usage', '--keys-from and --region need a repository that begins with s3:');
  }
  const inRegion = region !== undefined && { region: checkRegion(region) };
  return { ...keys, s3: { ...(await readBucketKeys(scope.ctx, keysFrom, mayAsk(scope))), ...inRegion } };
}

async function reusedKeys({ ctx, service }: Scope, options: SetupOptions, file: string): Promise<RepositoryKeys> {
  const taken = (seen: string, next = 'choose another name for --restore-file'): ClusterError =>
    new ClusterError('usage', `${file} exists, and is never overwritten`, { seen, next });
  const keys = await readRestoreFile(ctx, file, service).catch(({ message }: Error) => {
    throw taken(message);
  });
  const { s3 } = keys;
  const { repository = keys.repository, keysFrom, region = s3?.region } = options;
  if (repository !== keys.repository) throw taken(`it opens another repository, ${keys.repository}`);
  const given = keysFrom === undefined ? s3 : await readBucketKeys(ctx, keysFrom, false);
  const change = "to change the bucket's keys or region, edit the file's AWS_ lines and pass only --restore-file";
  if (given?.accessKeyId !== s3?.accessKeyId || given?.secretAccessKey !== s3?.secretAccessKey || region !== s3?.region)
    throw taken('it has other keys or another region', change);
  // The environment may have keys for something else, so they are no reason to refuse.
  if (s3 && ctx.env.AWS_SECRET_ACCESS_KEY && ctx.env.AWS_SECRET_ACCESS_KEY !== s3.secretAccessKey)
    await printRemark(ctx, `Using the keys in ${file}, not those of the environment; ${change}.`);
  return keys;
}

/**
 * Deletes the new file if it opens nothing, because its mistyped key or bucket would block the corrected command. Any
 * doubt keeps it: it may have the only password of a repository. Returns the error to show.
 */
async function afterFailure(scope: Scope, error: ClusterError, file: string, access: RepositoryAccess) {
  const isDefinite = (thrown: unknown): boolean => !isTransient(asClusterError(thrown).code);
  const isUnused = () =>
    scope.session.services.show(scope.service).then(
      ({ snapshots }) => snapshots?.repository !== access.repository,
      () => false,
    );
  const opensNothing = () => call(scope, 'list', { access }).then(() => false, isDefinite);
  if (isDefinite(error) && (await opensNothing()) && (await isUnused())) {
    rmSync(file, { force: true });
    return error;
  }
  const kept = `keep ${file}, because the repository may have its password; the same command continues with it`;
  const next = [error.detail.next, kept].filter(Boolean).join('\n');
  return new ClusterError(error.code, error.message, { ...error.detail, next }, error);
}

function report(scope: Scope, view: Setup['result'], restoreFile: string | null): Promise<ExitCode> {
  const { ctx, service, options } = scope;
  const expiry = expiryText(view);
  const notes = [
    expiry && `${expiry}. To keep them, raise it again before then`,
    !isBucket(view.repository) && 'this directory is lost with the server, unless it is on storage elsewhere',
    ...view.hosts.map(
      ({ nodeId, rounds }) => rounds?.state === 'outdated' && `${nodeId} makes no rounds: ${rounds.problem}`,
    ),
  ].filter((note) => note !== false);
  const advice = `Copy ${restoreFile} to a password manager. If the server is lost, only this file opens the snapshots.`;
  const { atRiskMs, text: risk } = describeRisk(scope, view);
  return printResult(ctx, options, { service, ...view, restoreFile, notes, atRiskMs }, [
    line(`Snapshots of ${service} go to ${view.repository}`, 'good'),
    line(policyText(view)),
    line(risk),
    ...coverageLines(view.coverage, 'Each snapshot'),
    ...(restoreFile === null ? [] : [line(advice, 'warn')]),
    ...notes.map(noteLine),
    line(`Take one now: ${commandOf(scope, `snapshots save ${service}`)}`),
  ]);
}
