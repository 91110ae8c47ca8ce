import { readdirSync } from 'node:fs';
import { describe, expect, it, onTestFinished } from 'vitest';
import { removeDir, tempDir } from '../../../../test/support/temp.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { Logger } from '../../../ports/logger.ts';
import type { LogSearch } from '../../../services/log-signs.ts';
import type { LogLine } from '../../../services/messages.ts';
import type { RequestEntry } from '../../../services/service-host.ts';
import { LogWatch, type Watched } from './log-watch.ts';

const [one, two] = ['1'.repeat(64), '2'.repeat(64)];
const denied = "Error: EROFS: read-only file system, open 'uploads/a.png'";
const withHash = denied.replace('uploads', `/var/lib/claudecluster/services/shop/releases/${one}/uploads`);
const sed = (name: string): string => `sed: couldn't open temporary file public/sed${name}: Read-only file system`;

function setUp() {
  const findingsDir = tempDir('findings');
  onTestFinished(() => removeDir(findingsDir));
  let nowMs = 1_000_000;
  const clock = {
    nowMs: () => nowMs,
    wallIso: () => new Date(nowMs).toISOString(),
    sleep: async () => {},
    randomId: () => '',
  } satisfies Clock;
  const lines: LogLine[] = [];
  const searches: LogSearch[] = [];
  const logSigns = {
    latestMs: () => Date.parse(lines.at(-1)?.at ?? '') || 0,
    async search(query: LogSearch) {
      searches.push(query);
      const isRecent = ({ at }: LogLine): boolean => nowMs - Date.parse(at) <= (query.sinceMs ?? 0);
      return {
        lines: lines.filter((line) => line.release === query.release && isRecent(line)),
        cursor: '',
        more: false,
      };
    },
  };
  const logger = { warn: (fields: object) => expect.fail(JSON.stringify(fields)) } as unknown as Logger;
  const deps = { host: { baseOf: () => findingsDir, logSigns }, clock, logger, findingsDir };
  let watch = new LogWatch(deps, 'shop');
  const instance = { state: 'healthy', spec: { soakMs: 10_000 }, secrets: '', site: {} } as Watched;
  const start = (installed: string, onTrial: boolean): void => {
    nowMs += 2_000;
    const process = { incarnation: String(nowMs), startedAtMs: nowMs };
    Object.assign(instance, { installed, onTrial, process, healthyForMs: 0 });
  };
  /** Returns whether the instance has the condition afterwards. */
  const pass = async (ms = 40_000): Promise<boolean> => {
    nowMs += ms;
    instance.healthyForMs += ms;
    watch.observe(instance);
    await new Promise(setImmediate);
    return watch.observe(instance).writeDenied === true;
  };
  const log = (text: string, writer: Partial<LogLine> = {}): void => {
    nowMs += 1;
    lines.push({ at: clock.wallIso(), release: instance.installed, version: '', text, ...writer });
  };
  /** Returns the lines that the report before the commit has. */
  const tryOut = async (release: string, ...texts: string[]): Promise<string[]> => {
    start(release, true);
    await pass(500);
    for (const text of texts) log(text);
    await pass(9_000);
    return watch.reportSteps();
  };
  start(one, false);
  return {
    ...{ instance, searches, findingsDir, start, pass, log, tryOut },
    async deploy(release: string, ...texts: string[]) {
      const reported = await tryOut(release, ...texts);
      instance.onTrial = false;
      await pass(0);
      return reported;
    },
    request: (entry: Partial<RequestEntry>) =>
      watch.hear({ handledBy: 'instance', status: 200, atMs: nowMs, durationMs: 5, ...entry } as RequestEntry),
    survived: () => watch.survivedSteps(),
    restartDaemon() {
      watch = new LogWatch(deps, 'shop');
    },
  };
}

describe('a failed start step', () => {
  it('is reported once, also across a restart of the daemon, and again after a release without it', async () => {
    const { deploy, restartDaemon } = setUp();
    expect(await deploy(two, sed('A'), sed('B'))).toEqual([sed('B')]);
    restartDaemon();
    expect(await deploy(one, sed('C'), 'seteuid: Invalid argument')).toEqual(['seteuid: Invalid argument']);
    expect(await deploy(two)).toEqual([]);
    expect(await deploy(one, sed('D'))).toEqual([sed('D')]);
  });

  it('is remembered with the harmless complaints of the committed release, and not of one on trial', async () => {
    const { deploy, tryOut, restartDaemon, survived } = setUp();
    const refused = 'connect ECONNREFUSED 127.0.0.1:8126';
    expect(await deploy(two, sed('A'), 'chown: /srv: Invalid argument', refused)).toEqual([sed('A')]);
    restartDaemon();
    await tryOut(one, 'chown: /data: Invalid argument');
    expect(survived()).toEqual(['sed public', 'harmless chown /srv', 'refused 8126']);
  });

  it('is reported again if its trial was rolled back', async () => {
    const { deploy, tryOut, start, pass } = setUp();
    await tryOut(two, sed('A'));
    start(one, false);
    await pass();
    expect(await deploy(two, sed('B'))).toEqual([sed('B')]);
  });

  it('raises no condition at later starts and in jobs, but does if the running process repeats it', async () => {
    const { deploy, start, pass, log } = setUp();
    await deploy(two, sed('A'));
    start(two, false);
    log(sed('B'));
    expect(await pass(100_000)).toBe(false);
    log(sed('C'), { job: 'cleanup' });
    expect(await pass()).toBe(false);
    log(sed('D'));
    expect(await pass()).toBe(true);
  });

  it("is not taken from a visitor's request", async () => {
    const { deploy } = setUp();
    expect(await deploy(two, `GET /?q=${sed('A')}`)).toEqual([]);
  });
});

describe('a denied write', () => {
  it.each<[string, string, Partial<RequestEntry> | null, boolean]>([
    ['without a request', denied, null, true],
    ['after any words, if the proxy has read all requests', `avatar: ${denied}`, { text: 'plain' }, true],
    ['during an upload that fails', `POST /upload ${denied}`, { text: 'unread', status: 500 }, true],
    ['with the hash of the release, during an upload', withHash, { text: 'unread' }, true],
    ['during a request that quotes it', denied, { text: 'quoted' }, false],
    ['during a failing request that quotes it with the hash', withHash, { text: 'quoted', status: 500 }, false],
    ['during a request with an unread body', denied, { text: 'unread' }, false],
    ['in a line about a request that has succeeded', `GET /${withHash}`, { text: 'plain' }, false],
    ['after any words, beside a WebSocket', `chat: ${denied}`, { text: 'plain', status: 101 }, false],
  ])('%s: %s, %j raises the condition: %s', async (_, text, entry, wanted) => {
    const { pass, log, request } = setUp();
    log(text);
    if (entry) request(entry);
    expect(await pass()).toBe(wanted);
  });

  it('needs the form of an error without a proxy, and when a job logs an earlier request', async () => {
    const [direct, queued] = [setUp(), setUp()];
    direct.instance.site = undefined;
    queued.request({ text: 'quoted' });
    for (const { pass, log } of [direct, queued]) {
      await pass();
      log(`mail: ${denied}`, { process: 'mail.1' });
      expect(await pass()).toBe(false);
      log(denied, { process: 'mail.1' });
      expect(await pass()).toBe(true);
    }
  });

  it('does not count in a one-off command, or from before the daemon has started', async () => {
    const { pass, log, restartDaemon } = setUp();
    log(denied);
    restartDaemon();
    log(denied, { job: 'run' });
    expect(await pass()).toBe(false);
  });

  it('outlasts the daemon and a failed trial, and ends with a commit or after seven days', async () => {
    const { pass, log, restartDaemon, tryOut, start, deploy, findingsDir } = setUp();
    log(denied);
    await pass();
    restartDaemon();
    await tryOut(two);
    start(one, false);
    expect(await pass()).toBe(true);
    await deploy(one);
    expect(await pass()).toBe(false);
    log(denied);
    expect([await pass(), await pass(6 * 86_400_000), await pass(86_400_000)]).toEqual([true, true, false]);
    expect(readdirSync(findingsDir)).toEqual([]);
  });

  it('costs no search without a sign, and two a minute with constant signs', async () => {
    const { pass, log, searches } = setUp();
    await pass(3_600_000);
    expect(searches).toEqual([]);
    for (let second = 0; second < 60; second++) {
      log('permission denied for table users');
      await pass(1_000);
    }
    expect(searches).toHaveLength(2);
  });
});
