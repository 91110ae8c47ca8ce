import { asClusterError, ClusterError, isTransient } from '../../errors.ts';
import type { BuildRecipe, BuildTicket } from '../../ports/builds.ts';
import type { Progress } from '../../ports/transfer.ts';
import type { PackedService } from '../../project/pack.ts';
import type { Context } from '../context.ts';
import type { Meter } from '../meter.ts';
import { clean, short } from '../render/text.ts';
import type { Session } from '../session.ts';
import { createBuildLog } from './build-log.ts';
import type { BuildReport } from './result.ts';
import { secondsText } from './words.ts';

const finishPatienceMs = 60_000;

export interface BuildView {
  meter: Meter;
  /** Shows a sentence about the progress. */
  say(text: string): Promise<void>;
  /** Shows lines of the build's output, which have no control characters. A pending promise pauses the build. */
  output(lines: string[]): Promise<void>;
  /** Receives the facts for the report, also if the build fails. */
  record(build: BuildReport): void;
  /** Ends the build. It also ends when this process does, because its host then loses the stream. */
  signal?: AbortSignal;
}

export interface Built {
  release: string;
  bytesTransferred: number;
  /** Those that `packed` does not have already. */
  notes: string[];
}

/**
 * Returns a release that the leader has. Throws ClusterError, such as 'release-invalid' with the last output if the script
 * fails. No service is changed.
 */
export async function buildApplication(
  ctx: Pick<Context, 'clock'>,
  session: Session,
  packed: PackedService,
  request: { recipe: BuildRecipe; rebuild?: boolean | undefined; takeDomain?: boolean | undefined },
  view: BuildView,
): Promise<Built> {
  const { spec, version } = packed;
  const { recipe, rebuild = false, takeDomain } = request;
  const words = wordsFor(packed);
  const admit = () =>
    session.services.admitBuild({
      spec,
      recipe,
      source: version.buildHash,
      rebuild,
      ...(takeDomain && { takeDomain }),
    });
  const admission = await view.meter.during({ verb: 'preparing', subject: words.task }, admit);
  if ('reuse' in admission) {
    const { release, builtAt, notes = [] } = admission.reuse;
    view.record({ state: 'reused', nodeId: null, durationMs: 0 });
    const reused = `release ${short(release)}, built on ${builtAt.slice(0, 10)} from the same source`;
    await view.say(clean(`Reusing ${reused}. To build again, add --rebuild.`));
    return { release, bytesTransferred: 0, notes: notes.filter((note) => !packed.notes.includes(note)) };
  }
  const { id, node } = admission.ticket;
  await view.say(clean(`${words.begins} on ${node.nodeId}.`));
  const { bytesTransferred, notes, durationMs } = await runBuild(ctx, session, packed, admission.ticket, view);
  const finish = () =>
    despiteElection({ ...view, clock: ctx.clock }, () =>
      session.services.finishBuild({ service: spec.name, id, nodeId: node.nodeId }),
    );
  const { release } = await view.meter.during({ verb: 'fetching', subject: `the release from ${node.nodeId}` }, finish);
  await view.say(clean(`${words.made} release ${short(release)} in ${secondsText(durationMs)}.`));
  return { release, bytesTransferred, notes: notes.filter((note) => !packed.notes.includes(note)) };
}

function wordsFor({ spec, recipe }: PackedService): Record<'task' | 'begins' | 'verb' | 'made', string> {
  return recipe?.image === undefined
    ? { task: 'the build', begins: `Building ${spec.name} ${spec.version}`, verb: 'building', made: 'Built' }
    : { task: 'the download', begins: `Fetching ${recipe.image}`, verb: 'fetching', made: 'Fetched the image as' };
}

async function runBuild(
  { clock }: Pick<Context, 'clock'>,
  session: Session,
  packed: PackedService,
  { id, node }: BuildTicket,
  { meter, output, record, signal }: BuildView,
): Promise<Built & { durationMs: number }> {
  const { spec, source, adviseOnMissed } = packed;
  const { nodeId } = node;
  const log = createBuildLog();
  // The meter shows the upload and then the build, and is gone before the first line of output.
  let [endUpload, endMeter, showProgress] = [(): void => {}, (): void => {}, (_: Progress): void => {}];
  const uploaded = new Promise<void>((done) => {
    endUpload = done;
  });
  const ended = new Promise<void>((done) => {
    endMeter = done;
  });
  const metered = meter
    .during({ verb: 'uploading', subject: `to ${nodeId}` }, (show) => {
      showProgress = show;
      return Promise.race([uploaded, ended]);
    })
    .then(() => meter.during({ verb: wordsFor(packed).verb, subject: `on ${nodeId}` }, () => ended));
  const print = async (lines: string[]): Promise<void> => {
    if (lines.length === 0) return;
    endMeter();
    await metered;
    await output(lines);
  };
  let startedMs = clock.nowMs();
  const onProgress = (progress: Progress): void => {
    // The build's own time begins after the last byte of the source.
    startedMs = clock.nowMs();
    showProgress(progress);
    if (progress.bytes >= progress.bytesTotal) endUpload();
  };
  const end = async (state: BuildReport['state']): Promise<number> => {
    const durationMs = Math.round(clock.nowMs() - startedMs);
    record({ state, nodeId, durationMs });
    endMeter();
    await metered;
    await print(log.end());
    return durationMs;
  };
  try {
    const io = { onProgress, log: (chunk: Uint8Array) => print(log.add(chunk)), ...(signal && { signal }) };
    const result = await session.build(node, { service: spec.name, id }, source, io);
    return { ...result, durationMs: await end('built') };
  } catch (thrown) {
    await end('failed');
    const { code, message, detail } = asClusterError(thrown);
    const evidence = log.last();
    const missed = code === 'release-invalid' ? adviseOnMissed?.(log.complaints()) : null;
    const next = [missed, detail.next].filter(Boolean).join('.\nOtherwise: ');
    const found = { ...(evidence.length > 0 && { evidence }), ...(next && { next }) };
    throw new ClusterError(code, message, { nodeId, ...detail, ...found }, thrown);
  }
}

/** Any leader can finish a build or a rehearsal, so an election must not cost the user a long one. */
export async function despiteElection<T>(
  { clock, signal }: Pick<Context, 'clock'> & Pick<BuildView, 'signal'>,
  call: () => Promise<T>,
): Promise<T> {
  let deadlineMs: number | undefined;
  for (;;) {
    try {
      return await call();
    } catch (thrown) {
      const { code } = asClusterError(thrown);
      deadlineMs ??= clock.nowMs() + finishPatienceMs;
      const mayPass = isTransient(code) || code === 'stale-epoch' || code === 'transfer-failed';
      if (!mayPass || signal?.aborted || clock.nowMs() >= deadlineMs) throw thrown;
    }
    await clock.sleep(2_000, signal);
  }
}
