import { once } from 'node:events';
import { connect } from 'node:net';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { tempDir } from '../../../test/support/temp.ts';
import { readAsked, writeListen } from '../../services/readiness-files.ts';
import { type Answer, createAnswer } from './answers.ts';
import { listenForBalancers, runReadiness } from './server.ts';

const byName: Answer = async (name) => (name === 'in' || name === 'draining' ? name : 'out');

async function setUp(limits = { count: 8, lifeMs: 600_000 }) {
  const answer = vi.fn(byName);
  const { port, close } = await listenForBalancers('127.0.0.1:0', answer, limits);
  onTestFinished(close);
  const open = async (text = '') => {
    const socket = connect(port, '127.0.0.1').on('error', () => {});
    const chunks: Buffer[] = [];
    socket.on('data', (chunk: Buffer) => chunks.push(chunk));
    const response = new Promise<string>((done) => socket.on('close', () => done(chunks.join(''))));
    await once(socket, 'connect');
    socket.write(text);
    return { socket, response };
  };
  return { port, close, answer, open, ask: async (text: string) => (await open(text)).response };
}

function hostWithoutServices() {
  const dir = tempDir('readiness');
  const host = { baseOf: (name: string) => join(dir, name), process: vi.fn(), listener: vi.fn() };
  return { dir, askedFile: join(dir, 'asked'), bootId: 'boot', host, clock: steppedClock(), probe: vi.fn() };
}

describe('the readiness server', () => {
  it.each([
    ['in\n', /^up ready\n$/],
    ['draining\r\n', /^drain\n$/],
    ['out\n', /^down\n$/],
    ['GET /ready/in?a=b HTTP/1.1\r\nHost: a\r\n\r\n', /^HTTP\/1.1 200 .*\r\n\r\nready\n$/s],
    ['HEAD /ready/in HTTP/1.0\r\n\r\n', /^HTTP\/1.1 200 .*\r\n\r\n$/s],
    ['OPTIONS /ready/draining HTTP/1.0\r\n\r\n', /^HTTP\/1.1 503 /],
    ['GET /ready/out HTTP/1.1\r\n\r\n', /^HTTP\/1.1 503 /],
    ['POST /ready/in HTTP/1.1\r\n\r\n', /^HTTP\/1.1 405 /],
  ])('answers %j', async (request, response) => {
    expect(await (await setUp()).ask(request)).toMatch(response);
  });

  it('looks up valid names only, and drops an endless line', async () => {
    const { ask, answer } = await setUp();
    for (const text of ['../in\n', '\0\xff\n', '\n']) expect(await ask(text)).toBe('down\n');
    for (const path of ['/', '/ready/..', '/ready/in/x'])
      expect(await ask(`GET ${path} HTTP/1.1\r\n\r\n`)).toContain(' 404 ');
    expect(await ask('a'.repeat(3_000))).toBe('');
    expect(answer).not.toHaveBeenCalled();
  });

  it('drops the oldest silent client to answer a new one, and waits for a split line', async () => {
    const { open, ask } = await setUp({ count: 2, lifeMs: 600_000 });
    const [oldest, split] = [await open(), await open('drai')];
    expect([await ask('in\n'), await oldest.response]).toEqual(['up ready\n', '']);
    split.socket.end('ning');
    expect(await split.response).toBe('drain\n');
  });

  it('drops a slow client', async () => {
    expect(await (await setUp({ count: 2, lifeMs: 5 })).ask('GET /rea')).toBe('');
  });

  it('remembers nothing about unknown services', async () => {
    const deps = hostWithoutServices();
    expect(await createAnswer(deps)('shop')).toBe('out');
    expect(readAsked(deps).size).toBe(0);
  });

  it('waits for a taken port, and ends when services.listen is removed', async () => {
    const { port, close, ask } = await setUp();
    const deps = { ...hostWithoutServices(), log: vi.fn(), signal: new AbortController().signal, exitWhenOff: true };
    const logged = (text: string) =>
      vi.waitFor(() => expect(deps.log).toHaveBeenCalledWith(expect.stringContaining(text)), 20_000);
    writeListen(deps.dir, `127.0.0.1:${port}`);
    const running = runReadiness(deps);
    await logged('EADDRINUSE');
    await close();
    await deps.clock.pass(5_000);
    await logged('answering');
    expect(await ask('in\n')).toBe('down\n');
    writeListen(deps.dir, null);
    await deps.clock.pass(5_000);
    await running;
  });
});
