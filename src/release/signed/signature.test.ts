import { createHash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { person, ringOf } from '../../../test/support/signing.ts';
import { newestKeySet } from './keys.ts';
import { type SignRequest, signRelease, withSignature } from './sign.ts';
import { requireSignature, type SignatureCheck, signatureOf, stampHash } from './signature.ts';

const ann = person('ann');
const bob = person('bob');
const cid = person('cid');
const ring = ringOf([ann, bob, cid], 2);
const { keys } = newestKeySet(ring);
const hash = 'a'.repeat(64);
const nowMs = Date.parse('2026-03-01T12:00:00Z');
const unsigned = `${JSON.stringify({ buildHash: hash, version: '1.2.3' }, null, 2)}\n`;

const signed = (who = [ann, bob], more: Partial<SignRequest> = {}): string =>
  signRelease({ stamp: unsigned, hash, ring, signers: who.map(({ secret }) => secret), nowMs, serial: 7, ...more });
const judge = (stamp: string, more: Partial<SignatureCheck> = {}): number =>
  requireSignature({ stamp, hash, keys, nowMs, serial: 7, ...more });
/** Returns a signed version.json whose signature was modified. */
const altered = (change: (signature: ReturnType<typeof signatureOf>) => object): string => {
  const before = signatureOf(signed(), hash);
  return withSignature(unsigned, { ...before, ...change(before) });
};

describe('a release that enough keys signed', () => {
  it('is accepted even if they signed separately', () => {
    expect(() => judge(signed())).not.toThrow();
    const secrets = [cid.secret];
    const both = signRelease({ stamp: signed([ann]), hash, ring, signers: secrets, nowMs: nowMs + 5000 });
    expect(() => judge(both)).not.toThrow();
  });

  it('has its version.json hashed as it was before it was signed', () => {
    const before = createHash('sha256').update(unsigned).digest('hex');
    expect(stampHash(signed())).toBe(before);
  });

  it('may have the same serial as the committed release', () => {
    expect(() => judge(signed(), { serial: 7 })).not.toThrow();
  });
});

const value = (of: string): string => signatureOf(of, hash).signatures[0]?.value ?? '';
const otherText = (text: string): string => text.replace('"serial":7', '"serial":8');
const refusals: [what: string, stamp: () => string, more: Partial<SignatureCheck>, words: string][] = [
  ['without a signature', () => unsigned, {}, 'is not signed'],
  [
    'whose signature was truncated',
    () =>
      altered(({ signatures }) => ({
        signatures: signatures.map((one) => ({ ...one, value: one.value.slice(0, 40) })),
      })),
    {},
    'truncated or damaged',
  ],
  ['whose signatures are missing', () => altered(() => ({ signatures: undefined })), {}, 'truncated or damaged'],
  ['signed by too few', () => signed([ann]), {}, 'signed by too few'],
  [
    'signed twice by the same key',
    () => altered(({ signatures: [one] }) => ({ signatures: [one, one] })),
    {},
    'signed by too few',
  ],
  ['signed by untrusted keys', () => signed([person('ann'), person('bob')]), {}, 'signed by too few'],
  [
    'whose signatures are of another text',
    () => altered(({ text }) => ({ text: otherText(text) })),
    {},
    'invalid signature',
  ],
  [
    'with the signature of another key under its name',
    () =>
      altered(({ signatures }) => ({
        signatures: signatures.map(({ key }) => ({ key, value: value(signed([cid])) })),
      })),
    {},
    'invalid signature',
  ],
  [
    'with the signature of another build',
    () => signed([ann, bob], { hash: 'b'.repeat(64) }),
    {},
    'belongs to another build',
  ],
  [
    'whose version.json was changed afterwards',
    () => signed().replace('1.2.3', '1.2.4'),
    {},
    'was modified after it was signed',
  ],
  ['whose signature has expired', () => signed([ann, bob], { days: 1 }), { nowMs: nowMs + 86_400_000 }, 'has expired'],
  ['that is replayed', () => signed(), { serial: 8 }, 'is older than a release committed on this node'],
  [
    'with a key set as its signature',
    () => withSignature(unsigned, { ...newestKeySet(ring).signed, keys: [] }),
    {},
    'does not describe a release',
  ],
];

describe('signature verification refuses a release', () => {
  it.each(refusals)('%s', (_what, stamp, more, words) => {
    const refused = expect.objectContaining({ code: 'refused', message: expect.stringContaining(words) });
    expect(() => judge(stamp(), more)).toThrow(refused);
  });
});
