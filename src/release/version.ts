/**
 * Reads and validates version.json. Other code can trust a VersionInfo. It uses no schema, because loading zod takes
 * as long as starting Node.js.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { isBuildHash } from '../base/build-hash.ts';
import { isRecord } from '../base/strict-fields.ts';
import { ClusterError } from '../errors.ts';
import type { ReleaseRef, VersionInfo } from '../ports/release-info.ts';

type Fields = Record<string, unknown>;
/** The name of a field, whether it is valid, and what is expected of it. */
type Check = [field: string, isValid: boolean, expected: string];

const isText = (value: unknown): value is string => typeof value === 'string' && value.length <= 200;
const shortText = 'a text of at most 200 characters';
const checkNumber = (field: string, value: unknown): Check => [
  field,
  Number.isInteger(value) && Number(value) >= 0 && Number(value) <= 1_000_000,
  'an integer from 0 to 1,000,000',
];

function checkStamp({ buildHash, builtAt, gitCommit, version, protocol, node, host = 0 }: Fields): Check[] {
  const { min, max } = isRecord(protocol) ? protocol : ({} as Fields);
  return [
    ['buildHash', isBuildHash(buildHash), '64 lower-case hexadecimal digits'],
    ['builtAt', typeof builtAt === 'string' && !Number.isNaN(Date.parse(builtAt)), 'an ISO 8601 time'],
    ['gitCommit', isText(gitCommit), shortText],
    ['version', isText(version) && version !== '', 'a text of 1 to 200 characters'],
    ['protocol', isRecord(protocol), 'an object'],
    checkNumber('protocol.min', min),
    checkNumber('protocol.max', max),
    ['protocol', typeof min === 'number' && typeof max === 'number' && min <= max, 'min not to be above max'],
    ['node', isText(node), shortText],
    checkNumber('host', host),
  ];
}

async function checkNeeds(needs: unknown): Promise<Check[]> {
  if (needs === undefined) return [];
  if (!isRecord(needs)) return [['needs', false, 'an object']];
  const { default: semver } = await import('semver');
  const { protocol = 0, from, through } = needs;
  const isRange = typeof from === 'string' && semver.validRange(from) !== null;
  const isVersion = typeof through === 'string' && semver.valid(through) !== null;
  return [
    checkNumber('needs.protocol', protocol),
    ['needs.from', from === undefined || isRange, 'a semver range'],
    ['needs.through', through === undefined || isVersion, 'a semver version'],
    ['needs', !isRange || !isVersion || semver.satisfies(through, from), '`through` to be in the range `from`'],
  ];
}

const stampAgain = 'stamp the build: node scripts/write-version.js DIR';

function readStamp(file: string): string {
  try {
    return readFileSync(file, 'utf8');
  } catch (cause) {
    const code = (cause as NodeJS.ErrnoException).code;
    if (code === 'ENOENT' || code === 'ENOTDIR') {
      throw new ClusterError(
        'release-invalid',
        `${file} is missing`,
        { seen: 'no version.json', wanted: 'a stamped build', next: stampAgain },
        cause,
      );
    }
    throw new ClusterError(
      'release-invalid',
      `cannot read ${file}`,
      { seen: (cause as Error).message, next: 'check the disk and the permissions' },
      cause,
    );
  }
}

function parseJson(text: string, file: string): unknown {
  try {
    return JSON.parse(text);
  } catch (cause) {
    const seen = `malformed JSON: ${(cause as Error).message}`;
    throw new ClusterError(
      'release-invalid',
      `${file} is malformed`,
      { seen, wanted: 'a JSON object', next: stampAgain },
      cause,
    );
  }
}

/**
 * Reads `dir`/version.json without verifying it against the tree. Throws ClusterError 'release-invalid', which
 * distinguishes a missing file from a malformed one and names the invalid field.
 */
export async function readVersion(dir: string): Promise<VersionInfo> {
  const file = join(dir, 'version.json');
  const stamp = parseJson(readStamp(file), file);
  const checks: Check[] = isRecord(stamp)
    ? [...checkStamp(stamp), ...(await checkNeeds(stamp.needs))]
    : [['top level', false, 'an object']];
  const failed = checks.find(([, isValid]) => !isValid);
  if (failed === undefined) return knownFields(stamp as VersionInfo);
  const [field, , expected] = failed;
  throw new ClusterError('release-invalid', `${file} is malformed: ${field}`, {
    seen: `expected ${expected}`,
    wanted: 'buildHash, builtAt, gitCommit, version, protocol {min, max} and node',
    next: stampAgain,
  });
}

/** Drops the fields of newer builds. Unknown `needs` stay, so that preflight can refuse what it cannot check. */
function knownFields({
  buildHash,
  builtAt,
  gitCommit,
  version,
  protocol,
  node,
  host,
  needs,
}: VersionInfo): VersionInfo {
  return {
    buildHash,
    builtAt,
    gitCommit,
    version,
    protocol: { min: protocol.min, max: protocol.max },
    node,
    ...(host === undefined ? {} : { host }),
    ...(needs === undefined ? {} : { needs }),
  };
}

/** The short form that records and statuses carry. */
export function releaseRef(version: ReleaseRef): ReleaseRef {
  return { buildHash: version.buildHash, version: version.version, gitCommit: version.gitCommit };
}
