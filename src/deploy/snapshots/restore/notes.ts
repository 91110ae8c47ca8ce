import { visible } from '../../../project/manifest/field-types.ts';
import { engines, postgres, redis } from '../../../services/databases.ts';
import { unloggedText } from '../../../services/rounds/unlogged.ts';
import { overlayGapText } from '../../../services/snapshots/coverage.ts';
import { matchesPlacement } from '../../../services/spec.ts';
import { hostsLine } from '../../2-preflight/data-notes.ts';
import { summaryOf } from '../../hosts.ts';
import { findRelease, recordedEngines } from '../../model/definition.ts';
import { nameSome } from '../../model/task-rules.ts';
import { isEntitled } from '../rules.ts';
import { candidatesOf, idsOf, snapshotText } from './choose.ts';
import { additionsOf, excludedOf, type RestoreInput } from './input.ts';
import { secondOf } from './moment.ts';
import { laterSecretsNotes, missingReceiverNotes } from './newest-secrets.ts';
import { lackingText } from './stale-copy.ts';
import { resumeCommand, startAdvice, undoCommand } from './state.ts';

type Notes = (string | false | undefined)[];

export function restorePlanNotes(input: RestoreInput): string[] {
  const isNew = input.definition?.current == null;
  return [
    input.isNamed && input.lacking && `${lackingText(input.lacking)}, so it may be an outdated copy`,
    ...dataNotes(input),
    ...momentNotes(input),
    redisNote(input),
    ...(isNew ? [] : stopNotes(input)),
    ...(input.copyOf ? copyNotes(input) : isNew ? takeOverNotes(input) : additionNotes(input)),
    ...lastingNotes(input),
  ].flatMap((note) => note || []);
}

/** The notes of the plan that its report repeats, because the user acts on them afterwards. */
export function lastingNotes(input: RestoreInput): string[] {
  const { definition, contents, snapshot, laterSecrets, receivers } = input;
  const { secrets, variables, setsUp } = additionsOf(input);
  const isGiven = (name: string): boolean => definition?.current == null || [...secrets, ...variables].includes(name);
  const given =
    laterSecrets?.kind === 'read' ? { ...laterSecrets, changed: laterSecrets.changed.filter(isGiven) } : laterSecrets;
  return [
    ...laterSecretsNotes(given, snapshot),
    ...(setsUp ? missingReceiverNotes(contents.settings.receivers, receivers) : []),
  ];
}

function dataNotes({ service, definition, tombstone, contents, node, members, passedOver }: RestoreInput): Notes {
  const isNew = definition?.current == null;
  const { dataOn = [], databaseOn } = (isNew && (definition ?? tombstone)) || {};
  const keptOn = idsOf(members).filter((nodeId) => nodeId === databaseOn || dataOn.includes(nodeId));
  const elsewhere = keptOn.filter((nodeId) => nodeId !== node.nodeId);
  const isKeptHere = keptOn.includes(node.nodeId);
  const excluded = excludedOf(contents);
  const inOverlays = summaryOf(node, service)?.overlayData?.map((path) => visible(path, 200));
  const onlyCopy = !isNew || isKeptHere ? ', so only the replaced data will have those files' : '';
  return [
    passedOver && `this passes over snapshot ${snapshotText(passedOver.snapshot)}, which may have other writes`,
    isKeptHere &&
      `this replaces the data that ${service} still has on ${node.nodeId}; ${undoCommand(service)} swaps it back`,
    elsewhere.length > 0 &&
      `${service} still has data on ${nameSome(elsewhere)}, which may be newer than the snapshot and is not copied`,
    excluded.length > 0 && `the snapshot lacks ${excluded.join(', ')} (\`snapshots.exclude\`)${onlyCopy}`,
    inOverlays && overlayGapText(inOverlays),
  ];
}

function momentNotes({ sources, roundsUntil, postgresMajors, contents, node, isRename }: RestoreInput): Notes {
  const replay = sources?.postgres?.kind === 'replay' ? sources.postgres : undefined;
  const mayGetOther = postgresMajors?.length === 0 && contents.platform.libc !== node.platform?.libc;
  return [
    replay?.unlogged && `the ${unloggedText(replay.unlogged, ['comes back', 'come back'])}`,
    roundsUntil &&
      !isRename &&
      `rounds have later writes, until ${secondOf(roundsUntil)} UTC. \`--at\` restores any of their moments, and \`--at latest\` the last`,
    replay &&
      mayGetOther &&
      `only PostgreSQL ${replay.major} can replay the log. If ${node.nodeId} gets another version, a second plan says which writes it would lack`,
  ];
}

function redisNote({ service, copyOf, isRename, contents, definition }: RestoreInput): string | undefined {
  if (contents.dumps.redis === undefined || isRename) return undefined;
  if (copyOf === undefined)
    return 'Redis returns to the snapshot too: jobs that were queued then may run again, and later ones are dropped';
  const own = recordedEngines(definition).includes(redis) ? `. The Redis of ${service} starts empty` : '';
  return `the Redis of ${copyOf} is not copied, so ${service} runs none of its jobs${own}`;
}

function takeOverNotes({ service, contents, node, members }: RestoreInput): string[] {
  const { hosts = contents.settings.hosts } = contents.release?.spec ?? {};
  const isOutdated = !matchesPlacement(hosts, node) || hosts.names.some((name) => !idsOf(members).includes(name));
  return [
    `workers, schedules and pruning wait for ${resumeCommand(service)}, because the old server may be alive`,
    ...(isOutdated ? [`before your next deployment, set ${hostsLine([node.nodeId])} in claudecluster.yaml`] : []),
  ];
}

function stopNotes(input: RestoreInput): string[] {
  const others = idsOf(candidatesOf(input)).filter((nodeId) => nodeId !== input.node.nodeId);
  return others.length > 0 ? [`${input.service} also stops on ${nameSome(others)}, where it keeps its data`] : [];
}

export function startNotes({ service, definition, noStart }: RestoreInput, hasRelease: boolean): string[] {
  if (!hasRelease) {
    const advice = `\`run\` needs a release, and a deployment starts it on this data. To change the data first, deploy ${service} before you restore with --no-start`;
    return noStart ? [advice] : [];
  }
  if (noStart) return [`with --no-start, no process, worker or schedule runs. Afterwards, ${startAdvice(service)}`];
  return definition?.stopped
    ? [`${service} is stopped now, and the restore starts it, unless you pass --no-start`]
    : [];
}

function additionNotes(input: RestoreInput): Notes {
  const { service, definition, isFromFile, hasUnconfirmedSecrets } = input;
  const { withheld, setsUp } = additionsOf(input);
  return [
    ...engines.map(({ field, urlVariables }) => {
      const names = withheld.filter((name) => urlVariables.includes(name)).join(' and ');
      return names && `${service} has \`${field}\`, so it does not get the snapshot's ${names}`;
    }),
    isFromFile &&
      hasUnconfirmedSecrets &&
      `no secret is added, because the recovered store may have older secrets than the host`,
    setsUp && `snapshots of ${service} are turned on with this repository. Pruning waits for ${resumeCommand(service)}`,
    isFromFile &&
      !setsUp &&
      definition?.snapshots === undefined &&
      `snapshots of ${service} stay off until \`claudecluster snapshots setup ${service} --restore-file FILE\``,
  ];
}

function copyNotes(input: RestoreInput): Notes {
  const { service, copyOf, isRename, definition, others, contents, node, isFromFile } = input;
  const { withheld } = additionsOf(input);
  const other = isFromFile ? undefined : others.find(({ name }) => name === copyOf);
  const current = findRelease(definition, definition?.current);
  const external = engines.filter(({ urlVariable }) =>
    [...contents.secrets, ...contents.variables].includes(urlVariable),
  );
  return [
    withheld.length > 0 &&
      `${service} does not get ${withheld.join(', ')}, because it must not use the servers of ${copyOf}`,
    other && !isEntitled(other, node) && `${node.nodeId} reads the repository of ${copyOf}, and so learns its keys`,
    current?.settings.jobs?.includes('releaseCommand') &&
      `if ${service} needs a newer schema than ${copyOf}, run its migration afterwards: \`claudecluster run ${service} -- COMMAND\``,
    current &&
      contents.dumps.postgres &&
      !current.settings.database &&
      `${service} has no \`database\`. If it sets its own ${postgres.urlVariable}, it does not use the copied database`,
    ...external.map(
      ({ noun, urlVariable }) => !isRename && `the ${noun} at the ${urlVariable} of ${copyOf} is not copied`,
    ),
  ];
}
