/** Uploads one round: writes its `meta/` and its label, and records what the repository then has. */
import { rmSync } from 'node:fs';
import { quietly } from '../../base/files.ts';
import { type DataPart, dataParts, type RoundLabel, type RoundPart } from '../../ports/rounds.ts';
import type { Dumps } from '../../ports/snapshots.ts';
import { releasePath } from '../../release/store.ts';
import { loadList } from '../../release/stored-list.ts';
import { dayMs } from '../../services/snapshots/retention.ts';
import { releaseOfData } from '../service/data/unstarted.ts';
import { writeMeta } from '../snapshots/meta.ts';
import { describeRelease, openSavedSecrets, requireCurrentData } from '../snapshots/saved-instance.ts';
import { type Conductor, checked, step } from '../snapshots/step.ts';
import type { Chain } from './chain.ts';
import { writeKnownRounds } from './files.ts';

/** What a round has besides `meta/`. */
export interface Contents extends Pick<RoundLabel, 'parts' | 'bytes' | 'base' | 'log' | 'quiet'> {
  dirs: Partial<Record<'state' | 'dumps' | 'log', string>>;
  leaveOut: string[];
  /** The SQLite files in `dumps`. */
  sqlite?: string[];
}

export const contentsOf = (parts: RoundPart[], more: Partial<Contents> = {}): Contents => ({
  parts,
  bytes: {},
  dirs: {},
  leaveOut: [],
  ...more,
});

export const joinContents = (all: Contents[]): Contents => ({
  ...Object.assign({}, ...all),
  parts: all.flatMap(({ parts }) => parts),
  bytes: Object.assign({}, ...all.map(({ bytes }) => bytes)),
  dirs: Object.assign({}, ...all.map(({ dirs }) => dirs)),
  leaveOut: all.flatMap(({ leaveOut }) => leaveOut),
});

/**
 * What a restore needs once the repository also has `parts`. A part that the service has gained counts from its first
 * save, except PostgreSQL: without its base, the time is a gap.
 */
export function needsOf({ progress, intervals }: Chain, parts: RoundPart[] = []): DataPart[] {
  const present = dataParts.filter((part) => part in intervals);
  const saved = present.filter((part) => part === 'log' || part in progress.parts || parts.includes(part));
  const hasRelease = progress.release !== undefined || parts.includes('release');
  return progress.isWhole || (hasRelease && saved.length === present.length) ? saved : [];
}

function dumpsOf({ progress, intervals }: Chain, { sqlite = progress.sqlite.paths, ...own }: Contents): Dumps {
  const base = own.base ?? progress.stream?.bases.at(-1);
  const redisBytes = own.bytes.redis ?? progress.redisBytes;
  return {
    sqlite,
    ...(base && { postgres: { major: base.major, bytes: base.bytes } }),
    ...('redis' in intervals && redisBytes !== undefined && { redis: { bytes: redisBytes } }),
  };
}

/** restic reads only the files that differ from this round. Files cost most, so they decide. */
function parentOf({ known, progress }: Chain, { parts }: Contents): string | undefined {
  const part = (['files', 'log', 'release'] as const).find((one) => parts.includes(one));
  return part && known.findLast((one) => one.chain === progress.chain && one.parts.includes(part))?.id;
}

const isShortId = (value: unknown): value is string => typeof value === 'string' && /^[0-9a-f]{8,64}$/.test(value);

/** Returns its label. With `closesAt`, the data need not exist any more. Throws ClusterError and errno errors. */
export async function uploadRound(
  chain: Chain,
  run: Conductor,
  contents: Contents,
  closesAt?: string,
): Promise<RoundLabel> {
  const { base, service } = run;
  const { plan, progress } = chain;
  const { dirs, leaveOut, sqlite: _, ...own } = contents;
  const { release: hash, secrets } = releaseOfData(base);
  const at = closesAt ?? run.clock.wallIso();
  if (closesAt === undefined) requireCurrentData(run, hash);
  const dir = releasePath(base, hash);
  const hasRelease = own.parts.includes('release');
  const files = hasRelease || chain.described?.hash !== hash ? await loadList(base, hash) : null;
  const release = files === null ? (chain.described?.release ?? null) : describeRelease(dir, files);
  chain.described = { hash, release };

  const windowStart = new Date(Date.parse(at) - plan.days * dayMs).toISOString();
  if (windowStart > progress.keptFrom) progress.keptFrom = windowStart;
  const label: RoundLabel = {
    ...own,
    at,
    cluster: plan.cluster,
    nodeId: plan.nodeId,
    chain: progress.chain,
    keptFrom: progress.keptFrom,
    arch: process.arch,
    release: hash,
    version: release?.spec.version ?? '',
    secrets,
    needs: closesAt === undefined ? needsOf(chain, own.parts) : [],
    ...(closesAt !== undefined && { closes: true }),
  };

  const { saved, names } = openSavedSecrets(run, secrets);
  const { platform, settings } = plan;
  const instance = { v: 1 as const, service, release, platform, settings, ...names, dumps: dumpsOf(chain, contents) };
  const order = { keys: chain.keys, service, label, leaveOut, parent: parentOf(chain, contents) };
  try {
    writeMeta(run, instance, saved, hasRelease ? files : null);
    const all = { ...dirs, ...(hasRelease && { release: dir }), meta: run.metaDir };
    const uploaded = await step(run, 'upload-round', order, all);
    chain.known.push({ ...label, id: checked('upload-round', uploaded.id, isShortId) });
    // The listing will show whether the rest of the chain is gone too.
    if (uploaded.lostParent === true) delete progress.thinAt;
  } finally {
    rmSync(run.metaDir, { recursive: true, force: true });
  }
  quietly(() => writeKnownRounds(base, chain.known));
  chain.uploadedAtMs = run.clock.nowMs();
  if (label.needs.length > 0) progress.isWhole = true;
  return label;
}

/** A part that is ready for its upload. */
export interface Collected {
  contents: Contents;
  /** Records that the repository has it. */
  onSaved(label: RoundLabel): void;
}
