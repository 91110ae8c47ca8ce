/** Validates the types of ports/moments.ts. Builtins only. */
import { isBuildHash } from '../../base/build-hash.ts';
import { isCount, isText } from '../../base/strict-fields.ts';
import type { MomentQuery, MomentSources, When } from '../../ports/moments.ts';
import { type Check, matches } from '../../release/service-spec.ts';
import { listOf, shaped } from '../site.ts';
import { isTime } from './format.ts';
import { isUnloggedList } from './unlogged.ts';

/** These bound the result of a listing. */
export const historiesMax = 200;
export const spansMax = 50;

export const ageMsMax = 3_650 * 86_400_000;

const absentOr =
  (check: Check): Check =>
  (value) =>
    value === undefined || check(value);
const ofKind =
  (shapes: Record<string, Record<string, Check>>): Check =>
  (value) =>
    Object.entries(shapes).some(([kind, fields]) => shaped({ kind: (one) => one === kind, ...fields })(value));

const isAge: Check = (ms) => isCount(ms) && ms <= ageMsMax;

export const isUnchanged: Check = shaped({ chain: isText, until: isTime });

export const isWhen = (value: unknown): value is When =>
  ofKind({ time: { at: isTime }, age: { ageMs: isAge }, latest: {} })(value);

export const isMomentQuery = (value: unknown): value is MomentQuery =>
  shaped({
    when: isWhen,
    named: absentOr(matches(/^[0-9a-f]{1,64}$/)),
    unchanged: absentOr(listOf(historiesMax, isUnchanged)),
  })(value);

const source = { id: isBuildHash, at: isTime };
const replay = {
  at: isTime,
  base: isBuildHash,
  log: isBuildHash,
  target: ofKind({ time: { at: isTime }, mark: { lsn: matches(/^[0-9A-F]{1,8}\/[0-9A-F]{1,8}$/) } }),
  major: isCount,
  arch: matches(/^[!-~]{1,200}$/),
  bytes: isCount,
  logBytes: isCount,
  unlogged: absentOr(isUnloggedList),
};

export const isMomentSources = (value: unknown): value is MomentSources =>
  shaped({
    at: isTime,
    release: absentOr(shaped(source)),
    postgres: absentOr(ofKind({ replay, dump: source })),
    files: absentOr(shaped(source)),
    sqlite: absentOr(shaped(source)),
    redis: absentOr(shaped(source)),
    bytes: isCount,
  })(value);
