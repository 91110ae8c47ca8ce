/**
 * Derives a release from an earlier one of the same `install` (design/hosts.md). This runs in the receiver's sandbox. It
 * receives a source, and leaves what release/receive.ts would for the release that a build makes of that source.
 */

import { createHash } from 'node:crypto';
import { existsSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { orElse, readLinkHash } from '../../../base/files.ts';
import { nodePaths } from '../../../base/paths.ts';
import { ClusterError } from '../../../errors.ts';
import type { BuildOrder, SourceRules } from '../../../ports/builds.ts';
import { asReleased, isPlainContent, isSameEntry, matchPlain, shapeOf } from '../../../project/pack/plain-files.ts';
import { bytesOfEntries, requireDiskSpace } from '../../../release/disk-space.ts';
import { encodeWanted, receiveMessage, sendMessage, type TransferIo } from '../../../release/exchange.ts';
import { byPath, type FoldedList, foldList, hasFoldsOf, unfoldList } from '../../../release/folded-list.ts';
import { listFile } from '../../../release/hash.ts';
import { hostNodeFile } from '../../../release/host-node.ts';
import { admitList, incomingFiles, incomingPath, listBytesMax } from '../../../release/incoming.ts';
import type { ListEntry, ReleaseList } from '../../../release/list.ts';
import { type RunListJob, runListJob } from '../../../release/list-transfer.ts';
import { assignTimes, type ReceiveOptions } from '../../../release/receive.ts';
import { emptyRelease, metadataDir, serviceStamp, specFile } from '../../../release/service-tree.ts';
import { hashesByInstall, releasePath } from '../../../release/store.ts';
import { createLocator } from '../../../release/stored-list.ts';

export interface Derivation {
  order: BuildOrder;
  rules: SourceRules;
  /** The release of an order that differs only in its source and its version. */
  from: string;
}

/** Its `hash` is that of the source. */
export type DeriveJob = ReceiveOptions & { derive: Derivation };

/** The job leaves this link, whose target names the release as that of `dist` does. */
export const derivedLink = (inbox: string, source: string): string => join(incomingPath(inbox, source), 'derived');

/** Changed files are held in memory, and their upload cannot resume. */
const changedBytesMax = 32 << 20;

const needsBuild = (why: string): ClusterError => new ClusterError('refused', why);
const digestOf = (content: Buffer): string => createHash('sha256').update(content).digest('hex');
const jsonFile = (value: object): Buffer => Buffer.from(`${JSON.stringify(value)}\n`);

/** Runs either kind of job in this process. */
export const runListOrDeriveJob: RunListJob = (job, io) =>
  'derive' in job ? deriveRelease(job as DeriveJob, io) : runListJob(job, io);

/** Ends `output`. Throws ClusterError 'refused' if a build could give another result, or like `receiveRelease`. */
async function deriveRelease(job: DeriveJob, io: TransferIo): Promise<void> {
  const { order, rules } = job.derive;
  const bytesMax = Math.min(job.bytesMax, order.bytesMax);
  const source = admitList(await receiveMessage(io, listBytesMax(bytesMax)), job.hash, bytesMax);
  const uploaded = source.entries.filter(({ path }) => path.split('/', 1)[0] !== metadataDir);
  if (shapeOf(uploaded, rules, order) !== rules.shape) throw needsBuild('`install` or packing reads a changed file');

  const { earlier, recent } = await readLists(job);
  const isPlain = matchPlain(new Set(rules.fixed));
  const plain = uploaded.filter(isPlain).map(asReleased);
  const before = new Map(earlier.entries.map((entry) => [entry.path, entry]));
  const asksForNode = source.entries.some(({ path }) => path === hostNodeFile);
  if (asksForNode !== before.has(hostNodeFile)) throw needsBuild("the host's Node.js changes");
  const changed = plain.filter((entry) => entry.kind === 'file' && !isSameEntry(entry, before.get(entry.path)));
  if (bytesOfEntries(changed) > changedBytesMax) throw needsBuild('too much has changed');
  if (rules.otherBytes + bytesOfEntries(plain) > bytesMax) throw needsBuild('the release is too large');

  const spec = specWithVersion(job, before.get(specFile));
  const kept = earlier.entries.filter((entry) => !isPlain(entry) && entry.path !== specFile);
  const entries = [...kept, ...plain, spec.entry].map((entry) => ({ ...entry })).sort(byPath);
  const compareTimes = assignTimes({ entries }, job.upload?.nowS ?? 0);
  for (const list of recent) compareTimes(list);
  const release = unfoldList({ entries, folds: earlier.folds }, (hash) => stampOf(hash, source, order));
  // A release that arrives again is a repair, which may need any of its files.
  if (existsSync(releasePath(job.store, release.hash))) throw needsBuild('the release exists already');

  const contents = await gatherContents(job, { source, earlier, changed }, io);
  for (const { path, content } of changed)
    if (!isPlainContent(path, contents.get(content) ?? Buffer.alloc(0), order))
      throw needsBuild('packing checks the content of a changed file');
  contents.set(spec.entry.content, spec.content);
  await writeInbox(job, release, [...changed, spec.entry], contents);
  io.output.end();
}

/** Returns the list to derive from, and the two that decide the times of an upload. */
async function readLists({ store, upload, derive }: DeriveJob): Promise<{ earlier: FoldedList; recent: FoldedList[] }> {
  const stored = (await hashesByInstall(store)).filter((hash) => hash !== emptyRelease);
  const preferred = new Set([upload?.current ?? '', readLinkHash(nodePaths(store).dist) ?? '', ...stored]);
  const hashes = [...preferred].filter((hash) => stored.includes(hash)).slice(0, 2);
  const foldAll = (directories: string[]): { earlier: FoldedList; recent: FoldedList[] } => {
    const read = (hash: string): FoldedList => foldList(readFileSync(listFile(store, hash)), hash, directories);
    const earlier = read(derive.from);
    return { earlier, recent: hashes.map((hash) => (hash === derive.from ? earlier : read(hash))) };
  };
  const lists = foldAll(derive.rules.fixed);
  // Installed files keep their times if the running release has them all. After a rollback, each one is compared.
  return hasFoldsOf(lists.earlier, lists.recent[0] ?? lists.earlier) ? lists : foldAll([]);
}

/** Returns null unless the earlier release has this file intact. */
function readEarlier({ store, derive }: DeriveJob, { path, content }: ListEntry): Buffer | null {
  const found = orElse(() => readFileSync(createLocator(store, derive.from)(path)), null);
  return found !== null && digestOf(found) === content ? found : null;
}

function specWithVersion(job: DeriveJob, entry: ListEntry | undefined): { entry: ListEntry; content: Buffer } {
  const earlier = entry && readEarlier(job, entry);
  if (!earlier) throw needsBuild('the earlier release is damaged');
  const content = jsonFile({ ...JSON.parse(earlier.toString()), version: job.derive.order.spec.version });
  return { entry: { ...entry, size: content.length, content: digestOf(content) }, content };
}

/** Root checks the commit, as it does that of any stamp. */
function stampOf(buildHash: string, source: ReleaseList, { spec: { version } }: BuildOrder): Buffer {
  const { gitCommit } = JSON.parse(source.stamp.toString());
  return jsonFile(serviceStamp({ buildHash, version, gitCommit }, new Date().toISOString()));
}

/** Returns the contents of the changed files by their digests. The client sends those that the earlier release lacks. */
async function gatherContents(
  job: DeriveJob,
  { source, earlier, changed }: { source: ReleaseList; earlier: FoldedList; changed: ListEntry[] },
  io: TransferIo,
): Promise<Map<string, Buffer>> {
  const contents = new Map<string, Buffer>();
  const lacking = new Set(changed.filter(({ size }) => size > 0).map(({ content }) => content));
  for (const entry of earlier.entries) {
    const found = entry.kind === 'file' && lacking.has(entry.content) ? readEarlier(job, entry) : null;
    if (found === null) continue;
    contents.set(entry.content, found);
    lacking.delete(entry.content);
  }
  const wanted = [...source.entries.entries()].filter(
    ([, { kind, content }]) => kind === 'file' && lacking.delete(content),
  );
  await sendMessage(io, encodeWanted({ positions: wanted.map(([position]) => position), skipBytes: 0 }));
  const received = await receiveMessage(io, changedBytesMax);
  let at = 0;
  for (const [, { size, content }] of wanted) {
    const piece = received.subarray(at, at + size);
    if (digestOf(piece) !== content) throw needsBuild('a file differs from its entry');
    contents.set(content, piece);
    at += size;
  }
  return contents;
}

async function writeInbox(
  { inbox, hash: source, reserveBytes }: DeriveJob,
  release: ReturnType<typeof unfoldList>,
  changed: ListEntry[],
  contents: Map<string, Buffer>,
): Promise<void> {
  const positionOf = new Map(changed.map(({ path, content }) => [content, release.positions.get(path)]));
  const positions = [...contents.keys()].flatMap((content) => positionOf.get(content) ?? []);
  const paths = incomingFiles(inbox, source);
  // The release gets its own copy of the contents.
  await requireDiskSpace(inbox, reserveBytes, 2 * bytesOfEntries(changed));
  writeFileSync(paths.contents, Buffer.concat([...contents.values()]), { mode: 0o644 });
  writeFileSync(paths.wanted, encodeWanted({ positions, skipBytes: 0 }), { mode: 0o644 });
  writeFileSync(paths.list, release.encoded, { mode: 0o644 });
  symlinkSync(`releases/${release.hash}`, derivedLink(inbox, source));
}
