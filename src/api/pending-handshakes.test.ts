import { createServer } from 'node:net';
import { describe, expect, it } from 'vitest';
import { createPendingHandshakes, type HandshakeLimits, trackHandshakes } from './pending-handshakes.ts';

function setup(limits: HandshakeLimits) {
  const ended: string[] = [];
  const tracker = createPendingHandshakes(limits);
  const begin = (peer: string): void => tracker.begin(peer, peer.split(':')[0] ?? '', () => void ended.push(peer));
  return { ended, newcomers: tracker, begin };
}

describe('pending handshakes', () => {
  it('are evicted oldest first at the limit', () => {
    const { ended, newcomers: tracker, begin } = setup({ all: 2, each: 9 });
    for (const peer of ['a:1', 'b:1', 'c:1']) begin(peer);
    expect(ended).toEqual(['a:1']);
    tracker.over('b:1');
    begin('d:1');
    expect(ended).toEqual(['a:1']);
    begin('e:1');
    expect(ended).toEqual(['a:1', 'c:1']);
  });

  it('from one address do not evict those from another', () => {
    const { ended, begin } = setup({ all: 9, each: 2 });
    for (const peer of ['honest:1', 'x:1', 'x:2', 'x:3', 'x:4']) begin(peer);
    expect(ended).toEqual(['x:1', 'x:2']);
  });

  it('are all closed when the listener closes', () => {
    const { ended, newcomers: tracker, begin } = setup({ all: 9, each: 9 });
    for (const peer of ['a:1', 'b:1']) begin(peer);
    tracker.endAll();
    expect(ended).toEqual(['a:1', 'b:1']);
  });
});

it('a failure to accept a connection does not crash the server', () => {
  const server = createServer();
  trackHandshakes(server, createPendingHandshakes({ all: 1, each: 1 }));
  expect(() => server.emit('error', new Error('accept EMFILE'))).not.toThrow();
});
