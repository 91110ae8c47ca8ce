import { describe, expect, it } from 'vitest';
import { checkHash, checkSafeInteger, checkUpdateId } from './request-checks.ts';
import { optionsOf, parseDeployment, recordedBy } from './requests.ts';

describe('update options in a gRPC request', () => {
  it('are accepted if every name is known and every value has the right type', () => {
    expect(optionsOf('')).toEqual({});
    expect(optionsOf('{"heartbeats":5,"onFailure":"revert","acceptDowntime":true}')).toEqual({
      heartbeats: 5,
      onFailure: 'revert',
      acceptDowntime: true,
    });
  });

  it.each([
    '{',
    '[]',
    'null',
    '"x"',
    '{"heartbeats":-1}',
    '{"heartbeats":1.5}',
    '{"heartbeats":1e400}',
    '{"heartbeats":"5"}',
    '{"heartbeats":null}',
    '{"onFailure":"explode"}',
    '{"acceptDowntime":1}',
    '{"__proto__":{"heartbeats":1}}',
    '{"toString":1}',
    '{"nope":1}',
    `{"nope":"${'x'.repeat(20_000)}"}`,
    '\ufffd\ufffd',
  ])('are refused as %.60s', (json) => {
    expect(() => optionsOf(json)).toThrow(expect.objectContaining({ code: 'usage' }));
  });
});

describe('the user recorded for an action', () => {
  it('comes from the certificate, unless a node forwards the request', () => {
    const ann = { clusterId: 'c1', role: 'operator', name: 'ann' } as const;
    const n1 = { clusterId: 'c1', role: 'node', name: 'n1' } as const;
    expect(recordedBy(ann, '')).toBe('operator/ann');
    expect(recordedBy(ann, 'root@host')).toBe('operator/ann (as root@host)');
    expect(recordedBy(n1, 'operator/ann (as root@host)')).toBe('operator/ann (as root@host)');
    expect(recordedBy(n1, '')).toBe('node/n1');
    expect(() => recordedBy(ann, 'x'.repeat(300))).toThrow(/too long/);
  });
});

describe('gRPC request validation', () => {
  it.each(['', 'abc', 'A'.repeat(64), '../'.repeat(22), `${'a'.repeat(64)}\n`])('hash %j is refused', (hash) => {
    expect(() => checkHash(hash)).toThrow(expect.objectContaining({ code: 'usage' }));
  });
  it.each(['a/b', 'a\0', 'ü', 'a'.repeat(200)])('update id %j is refused', (id) => {
    expect(() => checkUpdateId(id)).toThrow(expect.objectContaining({ code: 'usage' }));
  });
  it.each([-1, 0.5, Number.NaN, 2 ** 53])('epoch %d is refused', (epoch) => {
    expect(() => checkSafeInteger('epoch', epoch)).toThrow(expect.objectContaining({ code: 'usage' }));
  });
});

it.each([
  ['0.9.0, which names no protocol,', undefined, true],
  ['this release', 9, undefined],
  ['a later release', 10, undefined],
])('the leader knows whether a client of %s lacks fields of the manifest', (_, clientProtocol, isOlderClient) => {
  const json = JSON.stringify({ service: 'shop', action: 'deploy', release: 'a'.repeat(64), by: '', clientProtocol });
  expect(parseDeployment(json, { clusterId: 'c1', role: 'operator', name: 'ann' }).isOlderClient).toBe(isOlderClient);
});
