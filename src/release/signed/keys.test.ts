import { describe, expect, it } from 'vitest';
import { person, ringOf } from '../../../test/support/signing.ts';
import { firstKeys, followKeys, type KeySet, newestKeySet, readKeys } from './keys.ts';
import { keysText, pendingSignatures, signedBy, signNext } from './sign.ts';

const ann = person('ann');
const bob = person('bob');
const cid = person('cid');
const dee = person('dee');
const first = ringOf([ann, bob, cid], 2);
const held = newestKeySet(first).signed;
const refused = (words: string) =>
  expect.objectContaining({ code: 'refused', message: expect.stringContaining(words) });

describe('the next version of a key set', () => {
  it('is accepted if enough old and new keys signed it, across several versions', () => {
    const second = ringOf([bob, cid, dee], 2, { before: first, signers: [bob, cid] });
    const third = ringOf([dee], 1, { before: second, signers: [cid, dee] });
    expect(third.chain).toHaveLength(3);
    expect(readKeys(followKeys(held, third.chain.slice(1)))).toMatchObject({ version: 3, threshold: 1 });
    // Versions older than the trusted one are ignored.
    expect(followKeys(newestKeySet(third).signed, second.chain)).toBe(newestKeySet(third).signed);
  });

  it('stays pending until it has enough signatures, and lists the possible signers', () => {
    const waiting = ringOf([ann, bob, dee], 2, { before: first, signers: [ann] });
    expect(waiting.chain).toHaveLength(1);
    expect(pendingSignatures(waiting)).toEqual({
      version: 2,
      signed: ['ann'],
      wanted: ['1 of bob, cid', '1 of bob, dee'],
    });
    expect(signNext(waiting, [bob.secret])).toMatchObject({ next: null, chain: { length: 2 } });
  });

  const next = (change: Partial<KeySet>, signers: (typeof ann)[]) => {
    const keys = { ...readKeys(held), version: 2, ...change };
    return signedBy(
      { text: keysText(keys), signatures: [] },
      signers.map(({ secret }) => secret),
    );
  };
  const only = (who: typeof ann) => [{ name: who.name, key: who.key }];

  it('is refused when too few of the old keys signed it', () => {
    const taken = next({ keys: only(dee), threshold: 1 }, [ann, dee]);
    expect(() => followKeys(held, [taken])).toThrow(refused('too few of the previous keys'));
  });

  it('is refused when too few of its own keys signed it', () => {
    const unowned = next({ keys: only(dee), threshold: 1 }, [ann, bob]);
    expect(() => followKeys(held, [unowned])).toThrow(refused('too few of its own keys'));
  });

  it('is refused when a version between them is missing', () => {
    expect(() => followKeys(held, [next({ version: 3 }, [ann, bob, cid])])).toThrow(refused('is not the next version'));
  });

  it('is refused when it is truncated', () => {
    const { text, signatures } = next({}, [ann, bob]);
    expect(() => followKeys(held, [{ text: text.slice(0, 80), signatures }])).toThrow(refused('truncated or damaged'));
  });
});

it('the first key set must be signed by its own keys, and no key counts twice', () => {
  expect(firstKeys(held)).toMatchObject({ version: 1 });
  expect(() => firstKeys({ ...held, signatures: held.signatures.slice(0, 1) })).toThrow(refused('too few'));
  const twice = [ann, { ...ann, name: 'ann-again' }].map(({ name, key }) => ({ name, key }));
  expect(() => keysText({ ...readKeys(held), keys: twice })).toThrow(/duplicate key/);
});
