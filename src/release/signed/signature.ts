/**
 * A release's signature: over its buildHash, the SHA-256 of its version.json, a serial number and an expiry. It is a field of
 * version.json, the one file that the hash leaves out: so it travels wherever the release does, builds that know no signatures
 * read past it, and a release can be signed anew without getting another name. version.json is hashed as it was before.
 */
import { createHash } from 'node:crypto';
import { z } from 'zod';
import { parseAs } from '../../base/parse-as.ts';
import { ClusterError } from '../../errors.ts';
import { type Signed, signedSchema, signersOf } from './envelope.ts';
import { chainSchema, type Keys } from './keys.ts';

export const statementSchema = z.object({
  type: z.literal('release'),
  buildHash: z.string(),
  /** SHA-256 of version.json without its signature. */
  version: z.string(),
  /** Increases with each release. A lower serial indicates a replay of an old release. */
  serial: z.int().min(0),
  expires: z.iso.datetime(),
});
export type Statement = z.infer<typeof statementSchema>;

/** The `signature` field of version.json. It includes the key set versions, for nodes that trust an older one. */
const signatureSchema = signedSchema.extend({ keys: chainSchema });
type Signature = z.infer<typeof signatureSchema>;

const signAgain = 'sign it with enough keys: claudecluster releases sign DIR --key FILE…; then try again';

const refused = (message: string, seen: string, wanted: string, next = signAgain): ClusterError =>
  new ClusterError('refused', message, { seen, wanted, next });

/** Splits version.json into its signature and the fields that scripts/write-version.js wrote. */
function taken(stamp: string): { plain: object; signature: unknown } {
  const { signature, ...plain } = JSON.parse(stamp) as Record<string, unknown>;
  return { plain, signature };
}

const stampText = (stamp: object): string => `${JSON.stringify(stamp, null, 2)}\n`;

/** The SHA-256 of version.json without its signature. `stamp` is the JSON text of the file. */
export function stampHash(stamp: string): string {
  return createHash('sha256')
    .update(stampText(taken(stamp).plain))
    .digest('hex');
}

/** The text of a signed version.json. */
export function withSignature(stamp: string, signature: Signature): string {
  return stampText({ ...taken(stamp).plain, signature });
}

/** Throws ClusterError 'refused' if the signature is missing or incomplete. */
export function signatureOf(stamp: string, hash: string): Signature {
  const { signature } = taken(stamp);
  const name = `release ${hash.slice(0, 12)}`;
  if (signature === undefined) {
    throw refused(`${name} is not signed`, 'no signature in its version.json', 'a signed release (releases.require)');
  }
  const parsed = signatureSchema.safeParse(signature);
  if (parsed.success) return parsed.data;
  const issue = parsed.error.issues[0];
  throw refused(
    `the signature of ${name} is truncated or damaged`,
    `${issue?.path.join('.')}: ${issue?.message}`,
    'a complete signature',
  );
}

/** Returns the signed statement if enough keys signed it. Throws ClusterError 'refused'. */
export function statementOf(signed: Signed, { keys, threshold }: Keys): Statement {
  const { good, bad } = signersOf(signed, keys);
  const all = `${threshold} of ${keys.map(({ name }) => name).join(', ')}`;
  if (good.length < threshold && bad.length > 0) {
    throw refused('the release has an invalid signature', `the signature of ${bad.join(', ')} does not verify`, all);
  }
  if (good.length < threshold) {
    throw refused('the release is signed by too few keys', good.length === 0 ? 'no trusted key' : good.join(', '), all);
  }
  const parsed = parseAs(signed.text, statementSchema);
  if ('value' in parsed) return parsed.value;
  throw refused('the signed document does not describe a release', parsed.problem, 'the signature of a release');
}

export interface Judged {
  /** Text of the release's version.json, and the hash of its tree, which was verified. */
  stamp: string;
  hash: string;
  keys: Keys;
  nowMs: number;
  /** The highest serial among the releases committed on this node. */
  serial: number;
}

/**
 * Verifies the signature of a release and returns its serial. Throws ClusterError 'refused' with the specific reason.
 */
export function needSignature({ stamp, hash, keys, nowMs, serial }: Judged): number {
  const said = statementOf(signatureOf(stamp, hash), keys);
  const name = `release ${hash.slice(0, 12)}`;
  if (said.buildHash !== hash) throw refused(`the signature of ${name} belongs to another build`, said.buildHash, hash);
  if (said.version !== stampHash(stamp)) {
    throw refused(
      `${name} was modified after it was signed`,
      'version.json was changed afterwards',
      'the version.json that was signed',
    );
  }
  if (Date.parse(said.expires) <= nowMs) {
    throw refused(
      `the signature of ${name} has expired`,
      `it was valid until ${said.expires}`,
      new Date(nowMs).toISOString(),
    );
  }
  if (said.serial < serial) {
    throw refused(
      `${name} is older than a release committed on this node`,
      `serial ${said.serial}`,
      `${serial} or higher, or a release that was committed here before`,
      'use a newer release, or sign this one again to give it a new serial',
    );
  }
  return said.serial;
}

/** Throws ClusterError 'refused' if the release is revoked. */
export function needNotRevoked(hash: string, { revoked, version }: Keys): void {
  if (!revoked.includes(hash)) return;
  const seen = `it is revoked in version ${version} of the key set`;
  throw refused(
    `release ${hash.slice(0, 12)} is revoked`,
    seen,
    'a release that is not revoked',
    'use another release',
  );
}
