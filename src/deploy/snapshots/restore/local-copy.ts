/** Chooses a local copy, and plans its restore. The phases are those of a snapshot, with the task 'fetch-local'. */
import { type Refusal, refusal } from '../../../base/refusal.ts';
import { deployCommand } from '../../../base/service-names.ts';
import { ClusterError } from '../../../errors.ts';
import type { LocalCopy } from '../../../ports/local-copies.ts';
import { bytesToRestore } from '../../../services/snapshots/local-copies.ts';
import { refuseOutdated } from '../../2-preflight/format.ts';
import { readMembers } from '../../hosts.ts';
import {
  type Definition,
  findRelease,
  type KnownRelease,
  readDefinition,
  unlessRemoved,
} from '../../model/definition.ts';
import { nameSome } from '../../model/task-rules.ts';
import type { RestoreChoice, RestorePlan } from '../api.ts';
import { openAttempts, pinnedCopies } from '../first-attempt.ts';
import { type CopiesOnHost, readLocalCopies } from '../local-copies.ts';
import { throwFirst, whyUnsupported } from '../rules.ts';
import { type Cluster, candidatesOf, chooseHost, idsOf } from './choose.ts';
import { participants, readBlocked } from './gather.ts';
import { refuseBusy, refuseWithoutRoom, whyBarred, whyNotForHosts } from './plan-restore.ts';
import { planVersion } from './postgres-version.ts';
import type { RestoreDeps } from './restorer.ts';
import { startAdvice } from './state.ts';

type Request = RestoreChoice & { service: string };

export interface LocalPlan {
  plan: RestorePlan;
  definition: Definition;
  /** Why the release of the copy does not run, or ''. */
  why: string;
}

interface Chosen {
  host: CopiesOnHost;
  copy: LocalCopy;
}

interface LocalInput extends Cluster, Chosen {
  definition: Definition;
  request: Request;
  blocked: string[];
  /** The releases on the host's disk. */
  staged: string[];
  /** The ids of the host's copies from before a first failed attempt. */
  pinned: string[];
}

/** Returns null if the request is about a snapshot in a repository. Throws ClusterError. */
export async function gatherLocalPlan(deps: RestoreDeps, request: Request): Promise<LocalPlan | null> {
  const { service, access, copyOf, snapshot: prefix } = request;
  if ((access ?? copyOf ?? request.when) !== undefined) return null;
  const definition = unlessRemoved((await readDefinition(deps.store, service)).definition);
  if (definition === null || (definition.snapshots !== undefined && prefix === undefined)) return null;
  throwFirst([whyUnsupported(definition)]);
  const chosen = chooseCopy(definition, await readLocalCopies(deps, definition), request);
  if (chosen === null) return null;
  const { node } = chosen.host;
  const cluster = { service, definition, members: await readMembers(deps) };
  if (!idsOf(candidatesOf(cluster)).includes(node.nodeId)) {
    const next = 'restore a copy of one of its present hosts, or load the dumps yourself (docs/guides/migrations.md)';
    throw new ClusterError('refused', `that local copy is on ${node.nodeId}, which no longer runs ${service}`, {
      next,
    });
  }
  if (chooseHost(cluster, request.nodeId ?? node.nodeId).nodeId !== node.nodeId) {
    const message = `that local copy is on ${node.nodeId}, and no other host can restore it`;
    throw new ClusterError('refused', message, { next: 'leave out --host' });
  }
  throwFirst(refuseOutdated(participants(cluster.members, node.nodeId), 'restoring a local copy'));
  const { staged } = await deps.agents(node).call(service, 'report', {});
  const pinned = pinnedCopies(openAttempts(definition, deps.clock.wallIso()), node.nodeId);
  return planLocalRestore({
    ...cluster,
    ...chosen,
    request,
    staged,
    pinned,
    blocked: await readBlocked(deps, service),
  });
}

/** Returns null if no copy fits, and a repository may have the snapshot. Throws ClusterError 'not-found' or 'usage'. */
function chooseCopy({ name, snapshots }: Definition, hosts: CopiesOnHost[], request: Request): Chosen | null {
  const { snapshot: prefix, nodeId } = request;
  const all = hosts.flatMap((host) => host.kept.map((copy) => ({ host, copy })));
  const fitting = all.filter(({ host, copy }) =>
    prefix === undefined ? host.node.nodeId === (nodeId ?? host.node.nodeId) : copy.snapshot.id.startsWith(prefix),
  );
  const [newest, second] = fitting;
  const next = `name an id that \`claudecluster snapshots list ${name}\` shows`;
  if (newest === undefined) {
    if (all.length === 0 || snapshots !== undefined) return null;
    throw new ClusterError('not-found', `${name} has no local copy ${prefix ?? `on ${nodeId}`}`, { next });
  }
  if (prefix !== undefined && second !== undefined)
    throw new ClusterError('usage', `several local copies begin with ${prefix}`, { next });
  const owners = idsOf(fitting.map(({ host }) => host.node));
  if (owners.length === 1) return newest;
  const problem = `several hosts have local copies of ${name}, each of its own data`;
  throw new ClusterError('usage', problem, { next: `add --host with one of ${nameSome(owners)}` });
}

function chooseRelease(input: LocalInput): { release: KnownRelease | null; why: string } {
  const { definition, copy, host, blocked, staged } = input;
  const { current, floor } = definition;
  const whyUnfit = (release: KnownRelease): string => {
    const barred = whyBarred(release, blocked, floor);
    if (barred !== '' || release.version.buildHash === current) return barred;
    return staged.includes(copy.release) ? whyNotForHosts(input, release) : `is no longer on ${host.node.nodeId}`;
  };
  const saved = findRelease(definition, copy.release);
  const unfit = saved === undefined ? 'is no longer known' : whyUnfit(saved);
  if (saved !== undefined && unfit === '') return { release: saved, why: '' };
  const { version } = copy.snapshot;
  const why = version === '' ? 'no release ran before the copy' : `the copy's release ${version} ${unfit}`;
  const running = findRelease(definition, current);
  return { release: running !== undefined && whyUnfit(running) === '' ? running : null, why };
}

/** After a retry, the newest copy has the damage of the first attempt, and the older one lacks later writes. */
function refuseUnnamed({ request, host, copy, pinned }: LocalInput): Refusal[] {
  const first = host.kept.findLast(({ snapshot }) => pinned.includes(snapshot.id));
  if (request.snapshot !== undefined || first === undefined || first === copy) return [];
  const [older, newest] = [first, copy].map(({ snapshot }) => snapshot.id.slice(0, 8));
  const seen = `the newest local copy ${newest} may have the damage of an earlier attempt of the migration`;
  const restore = `claudecluster snapshots restore ${request.service}`;
  const next = `run \`${restore} ${older}\` for the copy from before the first attempt, or \`${restore} ${newest}\``;
  return [refusal('snapshots', host.node.nodeId, seen, 'the ID of a copy', next)];
}

function partsOf({ postgresBytes, sqliteFiles }: LocalCopy): string[] {
  const files = sqliteFiles === 1 ? '1 SQLite file' : `${sqliteFiles} SQLite files`;
  return [...(postgresBytes === undefined ? [] : ['its PostgreSQL']), ...(sqliteFiles === 0 ? [] : [files])];
}

function notesOf(input: LocalInput, release: KnownRelease | null, why: string): string[] {
  const { service, definition, request, host } = input;
  if (release === null) return [`${why}, so nothing starts until you run ${deployCommand(service, '--rebuild')}`];
  const others = idsOf(candidatesOf(input)).filter((nodeId) => nodeId !== host.node.nodeId);
  return [
    why && `${why}, so ${release.version.version} runs on the restored databases, without a migration`,
    request.noStart && `with --no-start, no process, worker or schedule runs. Afterwards, ${startAdvice(service)}`,
    !request.noStart &&
      definition.stopped &&
      `${service} is stopped now, and the restore starts it, unless you pass --no-start`,
    others.length > 0 && `${service} also stops on ${nameSome(others)}, where it keeps its data`,
  ].flatMap((note) => note || []);
}

function planLocalRestore(input: LocalInput): LocalPlan {
  const { service, definition, request, host, copy } = input;
  const { release, why } = chooseRelease(input);
  const from = why === '' ? 'snapshot' : 'cluster';
  const room = { service, nodeId: host.node.nodeId, neededBytes: bytesToRestore(copy), spareBytes: host.spareBytes };
  const ofPostgres = planVersion({
    ...host,
    nodeId: room.nodeId,
    saved: copy.postgresMajor,
    asked: request.postgresMajor,
  });
  const plan: RestorePlan = {
    ...ofPostgres,
    ...room,
    snapshot: copy.snapshot,
    isNew: false,
    release: release && { version: release.version.version, buildHash: release.version.buildHash, from },
    domains: [],
    secrets: [],
    coverage: { holds: partsOf(copy) },
    ...(request.noStart && { noStart: true }),
    missingPackages: [],
    notes: notesOf(input, release, why),
    refusals: [
      ...refuseBusy(definition),
      ...refuseUnnamed(input),
      ...ofPostgres.refusals,
      ...refuseWithoutRoom(definition, room),
    ],
  };
  return { plan, definition, why };
}
