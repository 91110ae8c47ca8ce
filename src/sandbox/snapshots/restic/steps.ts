/**
 * The steps that have a repository's keys (design/snapshots.md). Each call of restic derives its key anew, which takes
 * half a second, so they make few calls.
 *
 * - upload.ts saves the directories of sources.ts, and download.ts reads them back.
 * - catalog.ts knows which snapshots are complete, and retention.ts which have expired.
 * - rounds.ts saves and thins rounds.
 * - run.ts starts restic, locks.ts waits for other hosts, and failures.ts explains errors.
 */
import { ClusterError } from '../../../errors.ts';
import { hostOf } from '../../../services/snapshots/retention.ts';
import type { StepInput, Steps, StepWatch } from '../../../services/snapshots/steps.ts';
import { completeOf, infoOf, readCatalog, readRepositoryId } from './catalog.ts';
import { download, read, readParts } from './download.ts';
import { failedAs } from './failures.ts';
import { expiredOf } from './retention.ts';
import { forget, readWholeCatalog, roundsToForget, thin, uploadRound } from './rounds.ts';
import { defaultLimits, runRestic, type Session } from './run.ts';
import { upload } from './upload.ts';

const listedMax = 1000;

async function open(session: Session, { order }: StepInput<'open'>): Promise<Steps['open']['result']> {
  try {
    const { otherService } = await readCatalog(session);
    if (otherService === undefined) return { created: false };
    throw new ClusterError('refused', `the repository ${order.keys.repository} has the snapshots of ${otherService}`, {
      next: `give ${order.service} its own repository, such as another path in the same bucket`,
    });
  } catch (thrown) {
    if (!order.create || !failedAs(thrown, 'missing')) throw thrown;
    await runRestic(session, { args: ['init'] });
    return { created: true };
  }
}

async function list(
  session: Session,
  { order: { prefix = '', after, identify, moment } }: Pick<StepInput<'list'>, 'order'>,
): Promise<Steps['list']['result']> {
  const { entries, rounds } = await readCatalog(session);
  const matching = completeOf(entries).filter(({ id }) => id.startsWith(prefix));
  const from = matching.findIndex(({ id }) => id === after) + 1;
  const snapshots = matching.slice(from, from + listedMax).map(infoOf);
  const listed = { snapshots, ...(moment && { rounds }) };
  return identify ? { ...listed, identity: { id: await readRepositoryId(session) } } : listed;
}

async function prune(session: Session, { order }: StepInput<'prune'>): Promise<object> {
  const { keep, only } = order;
  const catalog = await readWholeCatalog(session);
  const own = catalog.entries.filter((entry) => only === null || hostOf(entry) === hostOf(only));
  const expired = [...roundsToForget(catalog.rounds, order), ...expiredOf(own, keep, Date.now())];
  await forget(
    session,
    expired.map(({ id }) => id),
    catalog,
  );
  return {};
}

/** `env` has PATH, TMPDIR and RESTIC_CACHE_DIR. */
export function createResticSteps(env: NodeJS.ProcessEnv, limits = defaultLimits) {
  const step =
    <Input extends Pick<StepInput<'list'>, 'order'>, Result>(run: (session: Session, input: Input) => Result) =>
    (input: Input, watch: StepWatch): Result =>
      run({ ...watch, keys: input.order.keys, service: input.order.service, env, limits }, input);
  return {
    open: step(open),
    list: step(list),
    read: step(read),
    'read-parts': step(readParts),
    upload: step(upload),
    prune: step(prune),
    'upload-round': step(uploadRound),
    thin: step(thin),
    download: step(download),
  };
}
