/** Chooses the release of a restore, and finds every reason not to begin. Pure. */

import { type Refusal, refusal } from '../../../base/refusal.ts';
import { deployCommand } from '../../../base/service-names.ts';
import { withoutImageRoot } from '../../../ports/images.ts';
import type { NodeInfo } from '../../../ports/membership.ts';
import { webProcess } from '../../../ports/services.ts';
import type { SnapshotContents } from '../../../ports/snapshots.ts';
import { publicNames } from '../../../release/parts.ts';
import { findNestedPath } from '../../../release/service-spec.ts';
import { engines, enginesOf, packagesOf } from '../../../services/databases.ts';
import type { HostFacts } from '../../../services/messages.ts';
import { coverageOfSnapshot } from '../../../services/snapshots/coverage.ts';
import { oldPastaNotes, refuseImage } from '../../2-preflight/host-system.ts';
import { isBelowFloor } from '../../2-preflight/one-way.ts';
import { namesOf, ownerOf } from '../../domains/rules.ts';
import { missingTargetNotes } from '../../domains/targets.ts';
import { asKnownRelease, type Definition, findRelease, type KnownRelease } from '../../model/definition.ts';
import { hasWeb, selects } from '../../model/processes.ts';
import type { RestorePlan } from '../api.ts';
import { type Cluster, candidatesOf, snapshotText } from './choose.ts';
import { copiedBy } from './copied-data.ts';
import { additionsOf, excludedOf, type RestoreInput, restoredEngines } from './input.ts';
import { timesOf } from './moment.ts';
import { restorePlanNotes, startNotes } from './notes.ts';
import { planVersion } from './postgres-version.ts';
import { refuseStaleCopy } from './stale-copy.ts';
import { refuseDuringRestore } from './state.ts';
import { lossText, refuseReplay } from './unreplayable.ts';

/** Bounds the size of the definition. */
const maxAsides = 20;

/** Returns why a release must not start in this cluster, or ''. */
export function whyBarred({ version }: KnownRelease, blocked: string[], floor: string | undefined): string {
  if (blocked.includes(version.buildHash)) return 'is blocked';
  return isBelowFloor(version, floor) ? `is below the minimum version ${floor}` : '';
}

const minorOf = (version = ''): string => version.split('.', 2).join('.');

/** Returns how the host's system differs in a way that breaks compiled programs, or ''. */
function systemChange({ platform: old, release }: SnapshotContents, { nodeId, platform = old }: NodeInfo): string {
  if (old.arch !== platform.arch) return `${old.arch}, and ${nodeId} is ${platform.arch}`;
  // An image brings its own libraries.
  if (release?.spec.image) return '';
  const isOlder = old.libc && platform.libc && platform.libc.localeCompare(old.libc, 'en', { numeric: true }) < 0;
  return isOlder ? `libc ${old.libc}, and ${nodeId} has ${platform.libc}` : '';
}

/** Returns why the snapshot's release cannot run, or ''. An uploaded one may have no compiled program, so it gets a trial. */
function whyUnfit(input: RestoreInput, saved: KnownRelease): string {
  const { contents, node, definition } = input;
  const { settings, version } = saved;
  const isNew = definition?.current == null;
  const barred =
    whyBarred(saved, input.blocked, definition?.floor) ||
    whyBarred(saved, isNew ? contents.settings.blocked : [], contents.settings.floor);
  if (barred !== '' || version.buildHash === definition?.current) return barred;
  const change = systemChange(contents, node);
  if ((settings.arch !== undefined || settings.image) && change !== '') return `was built for ${change}`;
  const [before, now] = [minorOf(contents.platform.python), minorOf(node.platform?.python)];
  // A heartbeat shows a Python from `packages` only later. The same distribution brings the same one.
  const getsPython =
    now === '' &&
    node.platform?.libc === contents.platform.libc &&
    settings.packages?.some((name) => name.startsWith('python3'));
  if (contents.release?.virtualenv && !settings.image && before !== '' && before !== now && !getsPython)
    return `has a virtual environment for Python ${before}, ${now ? `and ${node.nodeId} has ${now}` : `which ${node.nodeId} lacks`}`;
  if (hasWeb(settings) && !selects(settings, webProcess, node)) return `does not run \`web\` on ${node.nodeId}`;
  return isNew ? '' : whyNotForHosts(input, saved);
}

/** Returns why another release cannot take the place of the service's current one, or ''. */
export function whyNotForHosts(cluster: Cluster, { settings }: KnownRelease): string {
  if (candidatesOf(cluster).length > 1) return 'is not the release of the other hosts';
  const hasDomains = cluster.definition?.domains !== undefined;
  const isReachable = settings.port !== null || (settings.domain !== undefined) === hasDomains;
  return isReachable ? '' : 'would get no requests, because `domain` has changed';
}

export interface ReleaseChoice {
  release: KnownRelease | null;
  from: 'snapshot' | 'cluster';
  /** Why it is not the snapshot's release, or ''. */
  why: string;
  /** The Debian packages that the release and the data need. */
  packages: string[];
}

export function chooseRelease(input: RestoreInput): ReleaseChoice {
  const { contents, definition, blocked, node } = input;
  const choice = (release: KnownRelease | null, from: ReleaseChoice['from'], why: string): ReleaseChoice => {
    // The rebuild needs the packages too. `dev up` takes PostgreSQL and Redis from any source.
    const { packages = [] } = release?.settings ?? contents.release?.spec ?? {};
    const all = new Set([...packages, ...packagesOf(restoredEngines(input))]);
    if (node.host === undefined) for (const name of packagesOf(engines)) all.delete(name);
    return { release, from, why, packages: [...all] };
  };
  const current = findRelease(definition, definition?.current);
  const barred = current ? whyBarred(current, blocked, definition?.floor) : '';
  const own = barred === '' ? (current ?? null) : null;
  if (input.copyOf) return choice(own, 'cluster', barred && `the release of ${input.service} ${barred}`);
  const saved = contents.release && asKnownRelease({ ...contents.release, sizeBytes: 0, inodes: 0 });
  const unfit = saved && whyUnfit(input, saved);
  if (unfit === '') return choice(saved, 'snapshot', '');
  const why = saved ? `the snapshot's release ${saved.version.version} ${unfit}` : 'the snapshot has no release';
  return choice(own, 'cluster', why);
}

export function refuseBusy(definition: Definition | null): Refusal[] {
  const during = refuseDuringRestore(definition);
  if (during.length > 0 || definition?.running == null) return during;
  const { id } = definition.running;
  const next = `\`claudecluster updates watch ${id}\`, or \`claudecluster updates abort ${id}\``;
  return [refusal('update-running', null, `${id} is running`, `no deployment of ${definition.name}`, next)];
}

/** `facts` answer for the chosen release. */
export function planRestore(input: RestoreInput, choice: ReleaseChoice, facts: HostFacts): RestorePlan {
  const { service, definition, contents, node, snapshot, neededBytes, spareBytes, copyOf } = input;
  const isNew = definition?.current == null;
  const { version, buildHash = '' } = choice.release?.version ?? {};
  const names = namesOf(isNew ? (copyOf ? {} : contents.settings) : definition);
  const caller = { ...names, uses: choice.release?.settings.uses };
  const targets = input.others.filter(({ current }) => current !== null);
  const loss = lossText(input.sources, input.unreplayable);
  const majors = { ...input, nodeId: node.nodeId, saved: contents.dumps.postgres?.major, asked: input.askedMajor };
  const ofPostgres = planVersion(majors);
  const plan: RestorePlan = {
    ...ofPostgres,
    service,
    snapshot,
    ...(input.sources && { moment: timesOf(input.sources) }),
    ...(loss && { loss }),
    nodeId: node.nodeId,
    isNew,
    release: version === undefined ? null : { version, buildHash, from: choice.from },
    ...names,
    domains: publicNames(names.domains),
    ...(copyOf && { copyOf }),
    ...(input.isRename && { isRename: true }),
    ...(copiedBy(input) && { workersWait: true }),
    ...(input.noStart && { noStart: true }),
    coverage: coverageOfSnapshot(contents),
    secrets: additionsOf(input).secrets,
    ...(input.laterSecrets?.kind === 'read' && { changedSecrets: input.laterSecrets.changed }),
    excluded: excludedOf(contents),
    neededBytes,
    spareBytes,
    missingPackages: choice.packages.filter((name) => facts.missingPackages?.includes(name)),
    notes: [
      ...releaseNotes(input, choice),
      ...startNotes(input, choice.release !== null),
      ...restorePlanNotes(input),
      ...(facts.hasOldPasta && choice.release ? oldPastaNotes([node.nodeId]) : []),
      ...missingTargetNotes(caller, [node], targets),
    ],
    refusals: [],
  };
  return { ...plan, refusals: [...refuseBusy(definition), ...ofPostgres.refusals, ...refusalsOf(input, plan, facts)] };
}

export function refuseWithoutRoom(
  definition: Definition | null,
  { service, nodeId, neededBytes, spareBytes }: Pick<RestorePlan, 'service' | 'nodeId' | 'neededBytes' | 'spareBytes'>,
): Refusal[] {
  const found: Refusal[] = [];
  const asides = definition?.restore?.asides.filter(({ path }) => path !== null).length ?? 0;
  const discard = `delete replaced data with \`claudecluster snapshots discard ${service}\``;
  if (asides >= maxAsides)
    found.push(refusal('limits', nodeId, `${asides} restores have left data`, `fewer than ${maxAsides}`, discard));
  if (neededBytes > spareBytes) {
    const next = `free up disk space on ${nodeId}${asides > 0 ? `, or ${discard}` : ''}`;
    const wanted = `${neededBytes} bytes beside the current data`;
    found.push(refusal('disk', nodeId, `${spareBytes} bytes available`, wanted, next));
  }
  return found;
}

function refusalsOf(input: RestoreInput, plan: RestorePlan, facts: HostFacts): Refusal[] {
  const { definition, contents, others, passedOver, lacking, snapshot } = input;
  const { service, nodeId, missingPackages } = plan;
  const found = refuseImage(nodeId, facts);
  const refuse = (code: Refusal['code'], seen: string, wanted: string, next: string): void =>
    void found.push(refusal(code, nodeId, seen, wanted, next));
  if (lacking && !input.isNamed) found.push(refuseStaleCopy(nodeId, lacking, snapshot));
  if (passedOver?.isRival && !input.isNamed) {
    const [theirs, ours] = [passedOver.snapshot, snapshot].map(({ id }) => id.slice(0, 8));
    const seen = `snapshot ${snapshotText(passedOver.snapshot)} may have newer data than this host's ${snapshotText(snapshot)}`;
    const next = `repeat the command with the ID ${theirs} for the other server's data, or ${ours} for this host's`;
    refuse('snapshots', seen, 'the ID of a snapshot', next);
  }
  found.push(...refuseReplay(nodeId, input.sources, input.unreplayable), ...refuseWithoutRoom(definition, plan));
  if (missingPackages.length > 0) {
    const next = `on ${nodeId}, run \`sudo apt install ${missingPackages.join(' ')}\``;
    refuse('missing-packages', `not installed: ${missingPackages.join(', ')}`, 'the packages of the snapshot', next);
  }
  for (const domain of plan.isNew ? plan.domains : []) {
    const owner = ownerOf(domain, others);
    if (owner) refuse('domain', `${domain} belongs to ${owner}`, 'a free domain', `first deploy ${owner} without it`);
  }
  if (plan.isNew && facts.proxyProblem)
    refuse('proxy', facts.proxyProblem.seen, 'a host on which the proxy can run', facts.proxyProblem.next);
  if (facts.missing.length > 0) {
    const next = `run \`claudecluster secrets set ${service} ${facts.missing[0]}\``;
    refuse('requires', `not set: ${facts.missing.join(', ')}`, `the \`requires\` of ${plan.release?.version}`, next);
  }
  // The start would be a one-way upgrade, after which nothing could be swapped back.
  const { floor } = contents.settings;
  if (floor !== definition?.floor && isBelowFloor(findRelease(definition, definition?.current)?.version, floor)) {
    const seen = `the snapshot's data has the minimum version ${floor}`;
    refuse('minimum-version', seen, 'a service that has made that upgrade', `first deploy ${floor} or higher`);
  }
  return found;
}

function releaseNotes({ service, contents, node }: RestoreInput, { release, why, from }: ReleaseChoice): string[] {
  if (release === null && why === '') return [`nothing runs until the first deployment of ${service}`];
  if (release === null) return [`${why}, so nothing starts until you run ${deployCommand(service, '--rebuild')}`];
  const { version } = release.version;
  const change = from === 'snapshot' ? systemChange(contents, node) : '';
  const saved = contents.release?.spec.data ?? [];
  const empty = (release.settings.data ?? []).filter((path) => findNestedPath([path, ...saved]) === undefined);
  return [
    empty.length > 0 &&
      `the snapshot's release has no ${empty.map(withoutImageRoot).join(', ')} in \`data\`, so ${version} may find no files there`,
    why && `${why}, so ${version} runs on the restored data, without a migration`,
    change && `${version} ran on ${change}. It fails if it contains compiled programs`,
    ...enginesOf(release.settings).map(
      ({ kind, noun }) => !contents.dumps[kind] && `the snapshot has no ${noun}, so ${version} gets an empty one`,
    ),
  ].flatMap((note) => note || []);
}
