/** Compares what a release has reported with what this build reports. Pure. */

/** Paths whose values are not stored data of the release, or change when this build runs. */
const changing = [
  // The running processes and the present time.
  /^\/status\/0\/cluster\/(epoch|term|store)$/,
  /^\/status\/0\/nodes\/\w+\/(release|incarnation|lastSeenMsAgo)$/,
  /^\/services show \w+\/0\/(traffic|nodes\/\w+\/url)$/,
  /\/(elapsedMs|commandMs|daysLeft|nextAt|watchedUntil)$/,
  // A fixture ages. The leader then renews certificates, runs schedules, saves and tests snapshots, and reports that.
  /\/certificates?(\/\d+)?\/(expiresAt|renewsAt)$/,
  /\/snapshots\/hosts\/\w+\/(isLate|isTestLate|last|lastTest|rounds)$/,
  /\/tidy\/(totals\/succeeded|lastSuccessAt)$/,
  /^\/services show shop\/0\/schedules\/tidy\/runs$/,
  /^\/notify list\/0\/\w+\/after$/,
  // A condition's code and values are compared, and its wording may change.
  /\/conditions\/[^/]+\/(summary|detail|next)$/,
  // Each daemon makes backups.
  /^\/status\/0\/backup$/,
  // A fixture has no builds of claudecluster.
  /^\/releases list\/0\/\w+\/(version|gitCommit|builtAt|onNodes|runningOn)$/,
];

const isObject = (value: unknown): value is Record<string, unknown> => typeof value === 'object' && value !== null;

/** Only its files have put it on the list of releases. */
const isUnusedBuild = (value: unknown): boolean =>
  isObject(value) && value.committed === false && value.quarantine === null;

const conditionKeyOf = (value: unknown): string | undefined =>
  isObject(value) && 'severity' in value ? [value.code, value.service, value.nodeIds].join(' ') : undefined;

/** A list may get further entries, so an entry with an identity is found by that. */
function byKey(value: Record<string, unknown>): Record<string, unknown> {
  if (!Array.isArray(value)) return value;
  const keys = value.map((one) => one?.id ?? one?.buildHash ?? one?.name ?? one?.nodeId ?? conditionKeyOf(one));
  const areUnique = new Set(keys).size === keys.length && !keys.includes(undefined);
  return Object.fromEntries(value.map((one, index) => [areUnique ? keys[index] : index, one]));
}

function compare(frozen: unknown, found: unknown, path: string): string[] {
  if (changing.some((pattern) => pattern.test(path)) || isUnusedBuild(frozen)) return [];
  if (!isObject(frozen) || !isObject(found))
    return frozen === found ? [] : [`${path}: was ${JSON.stringify(frozen)}, is ${JSON.stringify(found)}`];
  const present = byKey(found);
  return Object.entries(byKey(frozen)).flatMap(([key, value]) => compare(value, present[key], `${path}/${key}`));
}

/** Describes each value in the frozen lines of a command that this build omits or reports otherwise. It may report more. */
export const findLosses = (command: string, frozen: unknown[], found: unknown[]): string[] =>
  frozen.flatMap((line, index) => compare(line, found[index], `/${command}/${index}`));
