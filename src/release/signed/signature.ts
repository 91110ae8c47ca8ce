/**
 * Verifies the signature of a release. It covers the buildHash, the SHA-256 of the unsigned version.json, a
 * serial number and an expiry. It is stored in version.json, the only file that the buildHash excludes. So it travels
 * with the release, and signing again does not change the release's name.
 */
import { createHash } from 'node:crypto';
import { z } from 'zod';
import { parseAs } from '../../base/parse-as.ts';
import { ClusterError } from '../../errors.ts';
import { chainSchema, type KeySet, type Signed, signedSchema, signersOf } from './keys.ts';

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
export const signatureSchema = signedSchema.extend({ keys: chainSchema });
export type Signature = z.infer<typeof signatureSchema>;

const signAgain = 'sign it with enough keys: claudecluster releases sign DIR --key FILE…; then try again';

const refused = (message: string, seen: string, wanted: string, next = signAgain): ClusterError =>
  new ClusterError('refused', message, { seen, wanted, next });

/** Splits version.json into its signature and the fields that scripts/write-version.js wrote. */
export function splitSignature(stamp: string): { plain: object; signature: unknown } {
  const { signature, ...plain } = JSON.parse(stamp) as Record<string, unknown>;
  return { plain, signature };
}

export const stampText = (stamp: object): string => `${JSON.stringify(stamp, null, 2)}\n`;

/** The SHA-256 of version.json without its signature. `stamp` is the JSON text of the file. */
export function stampHash(stamp: string): string {
  return createHash('sha256')
    .update(stampText(splitSignature(stamp).plain))
    .digest('hex');
}

/** Throws ClusterError 'refused' if the signature is missing or incomplete. */
export function signatureOf(stamp: string, hash: string): Signature {
  const { signature } = splitSignature(stamp);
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
export function statementOf(signed: Signed, { keys, threshold }: KeySet): Statement {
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

export interface SignatureCheck {
  /** Text of the release's version.json, and the hash of its tree, which was verified. */
  stamp: string;
  hash: string;
  keys: KeySet;
  nowMs: number;
  /** The highest serial among the releases committed on this node. */
  serial: number;
}

/**
 * Verifies the signature of a release and returns its serial. Throws ClusterError 'refused' with the specific reason.
 */
export function requireSignature({ stamp, hash, keys, nowMs, serial }: SignatureCheck): number {
  const statement = statementOf(signatureOf(stamp, hash), keys);
  const name = `release ${hash.slice(0, 12)}`;
  if (statement.buildHash !== hash)
    throw refused(`the signature of ${name} belongs to another build`, statement.buildHash, hash);
  if (statement.version !== stampHash(stamp)) {
    throw refused(
      `${name} was modified after it was signed`,
      'version.json was changed afterwards',
      'the version.json that was signed',
    );
  }
  if (Date.parse(statement.expires) <= nowMs) {
    throw refused(
      `the signature of ${name} has expired`,
      `it was valid until ${statement.expires}`,
      new Date(nowMs).toISOString(),
    );
  }
  if (statement.serial < serial) {
    throw refused(
      `${name} is older than a release committed on this node`,
      `serial ${statement.serial}`,
      `${serial} or higher, or a release that was committed here before`,
      'use a newer release, or sign this one again to give it a new serial',
    );
  }
  return statement.serial;
}

/** Throws ClusterError 'refused' if the release is revoked. */
export function requireNotRevoked(hash: string, { revoked, version }: KeySet): void {
  if (!revoked.includes(hash)) return;
  const seen = `it is revoked in version ${version} of the key set`;
  throw refused(
    `release ${hash.slice(0, 12)} is revoked`,
    seen,
    'a release that is not revoked',
    'use another release',
  );
}
