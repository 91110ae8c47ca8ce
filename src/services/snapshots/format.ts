/** Validates the tasks of snapshots for root, which trusts neither the daemon nor a step. Builtins only. */

import { addressPattern } from '../../base/address.ts';
import { isBuildHash } from '../../base/build-hash.ts';
import { isServiceName } from '../../base/service-names.ts';
import { isCount, isRecord, isRevision, isText } from '../../base/strict-fields.ts';
import {
  type Dumps,
  type RepositoryIdentity,
  type RepositoryKeys,
  type RoundsPlan,
  type SnapshotContents,
  type SnapshotInfo,
  type SnapshotTask,
  snapshotReasons,
} from '../../ports/snapshots.ts';
import { type Check, domainsMax, invalidSpecField, isDomain, matches } from '../../release/service-spec.ts';
import { isRunId } from '../job.ts';
import { isMomentQuery, isMomentSources } from '../rounds/sources-format.ts';
import { isSealedSecret } from '../secrets/format.ts';
import { isNodeId, listOf, shaped } from '../site.ts';
import { listedCopiesMax } from './local-copies.ts';

export const listedSnapshotsMax = 1_000;
export const sqliteFilesMax = 10_000;

const isFlag: Check = (value) => typeof value === 'boolean';
const isLine = matches(/^\P{Cc}{1,2000}$/u);
const oneOf =
  (...allowed: unknown[]): Check =>
  (value) =>
    allowed.includes(value);
const absentOr =
  (check: Check): Check =>
  (value) =>
    value === undefined || check(value);

const ofRepository = {
  keys: isSealedSecret,
  cluster: matches(/^[\w.:-]{1,200}$/),
  nodeId: isNodeId,
  of: oneOf(undefined),
};
/** A task may read the repository of another service, but never change it. */
const ofAnyRepository = { ...ofRepository, of: absentOr(isServiceName) };
/** Root only copies the other settings and the platform into the snapshot. */
const settings = shaped({
  ownCertificates: listOf(2 * domainsMax, isDomain),
  keep: shaped({ daily: isCount, weekly: isCount, monthly: isCount, days: isCount }),
});
const reason = oneOf(...snapshotReasons);
const prune = oneOf('none', 'own', 'all');
const final = absentOr(shaped({ release: isBuildHash }));
const unstarted = absentOr(shaped({ release: isBuildHash, secrets: absentOr(isRevision), stays: absentOr(isFlag) }));
const ofPass = { move: isRunId, pass: oneOf('hot', 'last') };

export const isRoundsPlan = (value: unknown): value is RoundsPlan =>
  shaped({
    ...ofRepository,
    revision: isText,
    everyMs: (ms) => isCount(ms) && ms >= 1_000,
    days: (days) => isCount(days) && days >= 1,
    settings,
    platform: isRecord,
    prune,
  })(value);

const fieldsOfTask: Record<SnapshotTask['does'], Record<string, Check>> = {
  open: { ...ofRepository, create: isFlag },
  save: { ...ofRepository, reason, settings, platform: isRecord, prune, final },
  list: {
    ...ofAnyRepository,
    prefix: absentOr(matches(/^[0-9a-f]{1,64}$/)),
    after: absentOr(isBuildHash),
    identify: absentOr(isFlag),
    moment: absentOr(isMomentQuery),
  },
  describe: {
    ...ofAnyRepository,
    snapshot: isBuildHash,
    sources: absentOr(isMomentSources),
    postgresMajor: absentOr(isCount),
  },
  'compare-secrets': { ...ofAnyRepository, snapshot: isBuildHash, later: isBuildHash },
  'run-at': { ...ofRepository, snapshot: isBuildHash, sources: isMomentSources, outside: absentOr(isFlag) },
  test: ofRepository,
  fetch: {
    ...ofAnyRepository,
    snapshot: isBuildHash,
    sources: absentOr(isMomentSources),
    release: isFlag,
    secrets: isFlag,
    secretsFrom: absentOr(shaped({ id: isBuildHash, withEnvironment: isFlag })),
    without: absentOr(listOf(1_000, isLine)),
    skipFailed: absentOr(isFlag),
    isRename: absentOr(isFlag),
    postgresMajor: absentOr(isCount),
  },
  swap: { aside: isRunId, to: oneOf('restored', 'replaced'), asItIs: absentOr(isFlag), unstarted },
  discard: { aside: isRunId },
  'discard-database': { kind: oneOf('postgres', 'redis') },
  rehearse: { release: isBuildHash, secrets: isRevision, domains: listOf(2 * domainsMax, isDomain) },
  survey: { salt: isRunId },
  send: { ...ofPass, to: isNodeId },
  receive: { ...ofPass, from: shaped({ nodeId: isNodeId, address: matches(addressPattern) }), sender: isRunId },
  'start-rounds': { plan: isRoundsPlan },
  'end-rounds': {},
  'set-aside': { move: isRunId },
  'save-local': { cluster: ofRepository.cluster, nodeId: isNodeId, keep: listOf(listedCopiesMax, isBuildHash) },
  'fetch-local': { snapshot: isBuildHash, skipFailed: absentOr(isFlag), postgresMajor: absentOr(isCount) },
};

export const isSnapshotTask = (value: unknown): value is SnapshotTask =>
  Object.entries(fieldsOfTask).some(([does, fields]) => shaped({ does: oneOf(does), ...fields })(value));

export const isRepositoryKeys = (value: unknown): value is RepositoryKeys =>
  shaped({
    repository: matches(/^(s3:|\/)\P{Cc}{1,2000}$/u),
    password: isLine,
    s3: absentOr(shaped({ accessKeyId: isLine, secretAccessKey: isLine, region: absentOr(isLine) })),
  })(value);

export const isSnapshotInfo = (value: unknown): value is SnapshotInfo =>
  shaped({ id: isBuildHash, at: isText, cluster: isText, nodeId: isText, reason, version: isText, bytes: isCount })(
    value,
  );

export const isRepositoryIdentity = (value: unknown): value is RepositoryIdentity => shaped({ id: isBuildHash })(value);

export const isDumps = (value: unknown): value is Dumps =>
  shaped({
    sqlite: listOf(sqliteFilesMax, (path) => isText(path, 4096)),
    postgres: absentOr(shaped({ major: isCount, bytes: isCount })),
    redis: absentOr(shaped({ bytes: isCount })),
  })(value);

const isRelease = shaped({
  version: shaped({ buildHash: isBuildHash }),
  spec: (spec) => invalidSpecField(spec) === null,
});

/** It checks what a host uses. The leader checks the rest. */
export const isSnapshotContents = (value: unknown): value is SnapshotContents =>
  shaped({
    v: oneOf(1),
    service: isText,
    release: (one) => one === null || isRelease(one),
    dumps: isDumps,
    logins: (one) => one === undefined || (Array.isArray(one) && one.every((name) => isText(name))),
  })(value);
