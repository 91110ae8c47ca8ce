/** Validates what repositories, steps and the daemon say about rounds. Builtins only. */
import { isBuildHash } from '../../base/build-hash.ts';
import { isCount, isRecord, isRevision, isText } from '../../base/strict-fields.ts';
import { dataParts, pathOfPart, type Round, type RoundBase, type RoundLog } from '../../ports/rounds.ts';
import { type Check, matches } from '../../release/service-spec.ts';
import { listOf, shaped } from '../site.ts';
import { isUnloggedList } from './unlogged.ts';

/** Thinning keeps far fewer. */
export const listedRoundsMax = 20_000;

const absentOr =
  (check: Check): Check =>
  (value) =>
    value === undefined || check(value);
const isAmong =
  (allowed: readonly unknown[]): Check =>
  (value) =>
    allowed.includes(value);

/** Only this form sorts as text. */
export const isTime = (value: unknown): value is string =>
  isText(value, 24) && !Number.isNaN(Date.parse(value)) && new Date(value).toISOString() === value;
const isName = matches(/^[!-~]{1,200}$/);

export const isRoundBase = (value: unknown): value is RoundBase =>
  shaped({ name: isName, major: isCount, systemId: matches(/^-?\d{1,20}$/), bytes: isCount })(value);

export const isRoundLog = (value: unknown): value is RoundLog =>
  shaped({
    bases: listOf(10, isName),
    mark: matches(/^[0-9A-F]{1,8}\/[0-9A-F]{1,8}$/),
    markAt: isTime,
    until: isTime,
    unlogged: absentOr(isUnloggedList),
    bytes: isCount,
  })(value);

export const isRound = (value: unknown): value is Round =>
  shaped({
    id: isBuildHash,
    at: isTime,
    cluster: isName,
    nodeId: isName,
    chain: isName,
    keptFrom: isTime,
    closes: absentOr(isAmong([true])),
    arch: isName,
    release: isBuildHash,
    version: matches(/^\P{C}{0,200}$/u),
    secrets: isRevision,
    parts: listOf(10, isAmong(Object.keys(pathOfPart))),
    needs: listOf(10, isAmong(dataParts)),
    base: absentOr(isRoundBase),
    log: absentOr(isRoundLog),
    quiet: absentOr(shaped({ from: isTime, to: isTime })),
    bytes: (sizes) => isRecord(sizes) && Object.values(sizes).every(isCount),
  })(value);
