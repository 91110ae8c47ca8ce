/** The input of a restore's plan, and what the service gets beside data and release. Pure. */
import { withoutImageRoot } from '../../../ports/images.ts';
import type { NodeInfo } from '../../../ports/membership.ts';
import type { MomentSources } from '../../../ports/moments.ts';
import type { ReceiverNames, SnapshotContents, SnapshotInfo, TaskResults } from '../../../ports/snapshots.ts';
import { isAddressName } from '../../../project/manifest/inherited-addresses.ts';
import { dumpedEngines, type Engine, restoredDumps, urlVariablesOf } from '../../../services/databases.ts';
import { currentEngines, type Definition } from '../../model/definition.ts';
import type { Cluster, PassedOver } from './choose.ts';
import type { LaterSecrets } from './newest-secrets.ts';
import type { Unreplayable } from './unreplayable.ts';

export type RestoreInput = Cluster &
  TaskResults['describe'] & {
    node: NodeInfo;
    snapshot: SnapshotInfo;
    /** It restores a moment, for which `snapshot` stands. */
    sources: MomentSources | undefined;
    /** The user has asked for this very time, so no dump may take the place of its replay. */
    isExact: boolean;
    unreplayable: Unreplayable | undefined;
    /** It restores a snapshot, and the rounds of that host go on until this time. */
    roundsUntil: string | undefined;
    /** The user has named the snapshot. */
    isNamed: boolean;
    passedOver: PassedOver | undefined;
    /** A newer snapshot that this cluster has saved in the repository, which is therefore an outdated copy. */
    lacking: SnapshotInfo | undefined;
    /** The service that wrote the snapshot, if it is another one. */
    copyOf: string | undefined;
    /** That service has stopped for good, so this one gets its Redis and its addresses too. */
    isRename: boolean;
    /** The time of each cluster's newest snapshot. */
    known: Record<string, string>;
    noStart: boolean;
    /** The major version of PostgreSQL that the user has named. */
    askedMajor: number | undefined;
    /** The keys come from a restore file. */
    isFromFile: boolean;
    /** The definition of a removed service knows where its data was kept. */
    tombstone: Definition | null;
    others: Definition[];
    /** The buildHashes that this cluster has blocked. */
    blocked: string[];
    laterSecrets: LaterSecrets | undefined;
    /** Those of this cluster. */
    receivers: ReceiverNames;
    /** The names of the service's secrets. */
    secrets: string[];
    /** After a recovery, the host has other secrets than the store. A new revision would replace them. */
    hasUnconfirmedSecrets: boolean;
  };

export const excludedOf = ({ release }: SnapshotContents): string[] =>
  release?.spec.snapshots?.exclude?.map(withoutImageRoot) ?? [];

export const restoredEngines = ({ contents, copyOf, isRename }: RestoreInput): Engine[] =>
  dumpedEngines(restoredDumps(contents.dumps, { of: copyOf, isRename }));

interface Additions {
  /** Names from the snapshot's secrets, and from its environment file. */
  secrets: string[];
  variables: string[];
  /** These would lead the service away from its own database. */
  withheld: string[];
  /** The service takes the repository, and its settings from the snapshot. */
  setsUp: boolean;
}

export function additionsOf(input: RestoreInput): Additions {
  const { definition, contents, copyOf, isRename, isFromFile } = input;
  const { secrets, variables } = contents;
  const isCopy = copyOf !== undefined && !isRename;
  if (definition?.current == null) {
    const withheld = isCopy ? [...new Set([...secrets, ...variables])].filter(isAddressName) : [];
    const isGiven = (name: string): boolean => !withheld.includes(name);
    const setsUp = copyOf === undefined;
    return { secrets: secrets.filter(isGiven), variables: variables.filter(isGiven), withheld, setsUp };
  }
  if (isCopy || !(isFromFile || isRename)) return { secrets: [], variables: [], withheld: [], setsUp: false };
  const urls = urlVariablesOf(currentEngines(definition));
  const isMissing = (name: string): boolean => !input.secrets.includes(name) && !urls.includes(name);
  return {
    secrets: input.hasUnconfirmedSecrets ? [] : secrets.filter(isMissing),
    variables: variables.filter(isMissing),
    withheld: urls.filter((name) => secrets.includes(name) || variables.includes(name)),
    setsUp: !isRename && (definition.snapshots ?? definition.snapshotsOff) === undefined,
  };
}
