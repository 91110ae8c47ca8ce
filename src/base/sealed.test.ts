import { generateKeyPairSync } from 'node:crypto';
import { expect, it } from 'vitest';
import { seal, unseal } from './sealed.ts';

const pair = () => {
  const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const format = { format: 'pem' } as const;
  return {
    key: String(privateKey.export({ type: 'pkcs8', ...format })),
    pub: String(publicKey.export({ type: 'spki', ...format })),
  };
};

it('a sealed text decrypts only with its key, and only if unmodified', () => {
  const [own, other] = [pair(), pair()];
  const sealed = seal('the keys of the CAs', own.pub);
  expect(unseal(sealed, own.key)).toBe('the keys of the CAs');
  expect(() => unseal(sealed, other.key)).toThrow();
  expect(() => unseal(`${sealed.slice(0, -6)}AAAA==`, own.key)).toThrow();
  expect(() => unseal('nothing', own.key)).toThrow('not a sealed text');
});
