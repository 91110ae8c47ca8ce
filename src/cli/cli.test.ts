import { describe, expect, it } from 'vitest';
import { ClusterError } from '../errors.ts';
import { commandNames } from './cli.ts';
import { type FakeWorld, fakeSession, fakeStatus, fakeWorld, run, unavailable } from './testing/fakes.ts';

const commands: string[][] = [
  ['setup'],
  ['status'],
  ['update'],
  ...['deploy', 'rollback', 'logs', 'restart', 'stop', 'start'].map((command) => [command]),
  ...['list', 'show', 'check', 'create', 'answer', 'remove', 'adopt', 'release-to-host'].map((subcommand) => [
    'services',
    subcommand,
  ]),
  ...['list', 'show', 'report', 'watch', 'pause', 'resume', 'abort', 'revert'].map((subcommand) => [
    'updates',
    subcommand,
  ]),
  ...['list', 'show', 'report', 'watch', 'pause', 'resume', 'abort', 'revert'].map((subcommand) => [
    'deployments',
    subcommand,
  ]),
  ...['list', 'quarantine', 'unquarantine', 'sign', 'verify'].map((subcommand) => ['releases', subcommand]),
  ...['init', 'add', 'rotate', 'revoke', 'sign', 'trust'].map((subcommand) => ['keys', subcommand]),
  ...['set', 'list', 'remove'].map((subcommand) => ['secrets', subcommand]),
  ...['list', 'use', 'add', 'remove'].map((subcommand) => ['clusters', subcommand]),
  ['exec'],
  ['bootstrap'],
  ...['list', 'label', 'reboot', 'approve', 'retire', 'remove', 'replace'].map((subcommand) => ['nodes', subcommand]),
  ['token', 'create'],
  ...['create', 'renew'].map((subcommand) => ['operator', subcommand]),
  ...['status', 'rotate'].map((subcommand) => ['ca', subcommand]),
  ...['status', 'renew', 'revoke'].map((subcommand) => ['certs', subcommand]),
  ...['verify', 'tail', 'export'].map((subcommand) => ['audit', subcommand]),
  ['backup', 'decrypt'],
  ['init'],
  ['join'],
  ['leave'],
  ['dev', 'up'],
  ['dev', 'down'],
  ...['stage', 'rehearse', 'activate', 'commit', 'rollback', 'status', 'clear-hold'].map((subcommand) => [
    'node',
    subcommand,
  ]),
  ...['promote', 'public-address', 'readvertise'].map((subcommand) => ['node', subcommand]),
  ['daemon'],
  ['supervise'],
  ['mcp'],
  ['ui'],
  ['version'],
  ['self-test'],
];

describe('--help', () => {
  it.each(commands.map((words) => [words.join(' '), words] as const))(
    'of %s shows the usage, an example and the default of each option',
    async (name, words) => {
      const { code, out } = await run([...words, '--help']);
      expect(code).toBe(0);
      expect(out()).toContain(`Usage: claudecluster ${name}`);
      expect(out()).toContain('--config <file>');
      const [, list = ''] = /Options:\n(.*?)(\n\n|$)/s.exec(out()) ?? [];
      const options = list.split(/\n(?= {2}-)/).map((text) => text.replace(/\s+/g, ' ').trim());
      expect(options.length).toBeGreaterThan(2);
      expect(options.filter((text) => !text.startsWith('-h, --help') && !/default|required/.test(text))).toEqual([]);
      expect(out()).toContain('--json');
      expect(out()).toContain('Examples:');
    },
  );

  it('lists every command except the internal ones', async () => {
    const { code, out } = await run(['--help']);
    expect(code).toBe(0);
    for (const name of commandNames) expect(out()).toMatch(new RegExp(`^  ${name}\\b`, 'm'));
    expect(out()).not.toContain('rsh');
  });

  it('groups the commands under headings, but not the subcommands', async () => {
    const headings = async (...words: string[]) => (await run(words)).out().match(/^[A-Z].*:$/gm);
    const top = await headings('--help');
    expect(top).toEqual(expect.arrayContaining(['Common commands:', 'Applications:', 'Other commands:']));
    expect(top).not.toContain('Commands:');
    expect(await headings('help', 'token')).toEqual(['Options:', 'Commands:']);
  });

  it('begins with setup and deploy, in its commands and in its examples', async () => {
    const [commandList, examples] = (await run(['--help'])).out().split('Examples:');
    expect(commandList).toMatch(/--help .*\n\nCommon commands:\n {2}setup .*\n(?: {3}.*\n)* {2}deploy /);
    expect(examples).toMatch(/^\s*claudecluster setup .*\n\s*claudecluster deploy /);
  });

  it.each([
    ['releases', 'deployments'],
    ['certs', 'domains'],
    ['backup', 'snapshots'],
    ['exec', 'run'],
  ])('says that %s concerns the cluster, and names %s for applications', async (name, other) => {
    expect((await run(['--help'])).out()).toMatch(new RegExp(`^  ${name} .*cluster.*\`${other}\``, 'm'));
  });

  it('offers --host and --node together, except where --node names a new node', async () => {
    const sections = (await run(['manual'])).out().replaceAll('\\', '').split('.SS "claudecluster ');
    const withOne = sections.filter((text) => /^\.B --(host|node) /m.test(text));
    expect(withOne.map((text) => text.split(' [')[0])).toEqual(['init', 'token create', 'join']);
  });

  it('is printed as a usage error when no command is given', async () => {
    const { code, err } = await run([]);
    expect(code).toBe(2);
    expect(err()).toContain('Usage: claudecluster');
  });
});

it('--version prints the same as the version command, and is a usage error after a command', async () => {
  const [flag, command] = [await run(['--version']), await run(['version'])];
  expect([flag.code, flag.out()]).toEqual([0, command.out()]);
  expect(flag.out()).toContain('claudecluster');
  expect(await run(['--version', '--json'])).toMatchObject({ code: 0 });
  expect((await run(['--help'])).out()).toContain('--version');
  expect((await run(['status', '--version'])).code).toBe(2);
});

describe('usage errors', () => {
  it.each([
    ['release sign dist', "unknown command 'release'"],
    ['releases release 1f3c5e7a90', "unknown command 'release'"],
    ['node release-hold n2', "unknown command 'release-hold'"],
    ['backup open a --key b --to c', "unknown command 'open'"],
    ['join n1 --token-file - --anew', "unknown option '--anew'"],
    ['notify add chat https://chat.example --waits 1m', "unknown option '--waits'"],
    ['recover --from-snapshot a', "unknown option '--from-snapshot'"],
    ['deploy --format 1', "unknown option '--format'"],
  ])('%s has a name that no longer exists', async (words, text) => {
    const { code, err } = await run(words.split(' '));
    expect([code, err()]).toEqual([2, expect.stringContaining(text)]);
    expect(err()).toContain('--help');
  });

  it('an unknown command exits with 2 and suggests the closest one', async () => {
    const { code, err } = await run(['statsu']);
    expect(code).toBe(2);
    expect(err()).toContain("unknown command 'statsu'");
    expect(err()).toContain('Did you mean status?');
  });

  it('an unknown flag exits with 2 and points to --help', async () => {
    const { code, out, err } = await run(['update', '--frobnicate']);
    expect(code).toBe(2);
    expect(out()).toBe('');
    expect(err()).toBe("error: unknown option '--frobnicate'\n  next:   claudecluster update --help\n");
  });

  it('with --json the error is one JSON line on stdout, and stderr is empty', async () => {
    const { code, json, err } = await run(['update', '--frobnicate', '--json']);
    expect(code).toBe(2);
    expect(json()).toEqual([
      { error: { code: 'usage', message: "unknown option '--frobnicate'", next: 'claudecluster update --help' } },
    ]);
    expect(err()).toBe('');
  });

  it('a missing argument exits with 2', async () => {
    expect((await run(['updates', 'show'])).code).toBe(2);
    expect((await run(['exec', 'n1'])).code).toBe(2);
  });

  it('an extra argument exits with 2', async () => {
    expect((await run(['status', 'everything'])).code).toBe(2);
  });

  it('a missing configuration exits with 2 and explains how to specify one', async () => {
    const { code, err } = await run(['status'], fakeWorld(fakeSession(), { env: {} }));
    expect(code).toBe(2);
    expect(err()).toContain('--config FILE, or CLAUDECLUSTER_CONFIG');
  });
});

describe('the configuration file', () => {
  const opened = async (argv: string[], env: Record<string, string>): Promise<string[]> => {
    const files: string[] = [];
    const connect = async (file: string) => {
      files.push(file);
      return fakeSession();
    };
    expect((await run(argv, fakeWorld(fakeSession(), { env, connect }))).code).toBe(0);
    return files;
  };

  it('comes from the command flag, the global flag or the environment, in this order', async () => {
    expect(await opened(['status', '--config', 'a'], { CLAUDECLUSTER_CONFIG: 'c' })).toEqual(['a']);
    expect(await opened(['--config', 'b', 'status'], { CLAUDECLUSTER_CONFIG: 'c' })).toEqual(['b']);
    expect(await opened(['status'], { CLAUDECLUSTER_CONFIG: 'c' })).toEqual(['c']);
  });

  it('may have the name of a command', async () => {
    expect(await opened(['--config', 'update', 'status'], {})).toEqual(['update']);
  });
});

describe('command errors', () => {
  it('are printed with message, node, seen, wanted and next', async () => {
    const detail = { nodeId: 'n2', seen: 'two\nlines', wanted: 'one', next: 'look' };
    const status = async () => Promise.reject(new ClusterError('denied', 'not allowed', detail));
    const { code, err } = await run(['status'], fakeWorld(fakeSession({ status })));
    expect(code).toBe(1);
    expect(err()).toBe(
      'error: not allowed\n  node:   n2\n  seen:   two\n          lines\n  wanted: one\n  next:   look\n',
    );
  });

  it('are printed without terminal control characters', async () => {
    const status = async () => Promise.reject(new ClusterError('internal', 'a\u001b[2Jb'));
    expect((await run(['status'], fakeWorld(fakeSession({ status })))).err()).toBe('error: a [2Jb\n');
  });

  it('still close the session', async () => {
    let closed = 0;
    const session = fakeSession(
      { status: async () => Promise.reject(unavailable) },
      {
        close: async () => {
          closed += 1;
        },
      },
    );
    await run(['status'], fakeWorld(session));
    expect(closed).toBe(1);
  });
});

describe('status', () => {
  it('prints one JSON document with --json', async () => {
    const { code, json } = await run(['status', '--json']);
    expect(code).toBe(0);
    expect(json()).toEqual([{ ...fakeStatus(), conditions: [] }]);
  });

  it('--watch refreshes until Ctrl-C and prints only changes', async () => {
    let calls = 0;
    const world: ReturnType<typeof fakeWorld> = fakeWorld(
      fakeSession({
        status: async () => {
          calls += 1;
          if (calls === 4) world.interrupt.abort();
          return fakeStatus(calls > 2 ? { release: null } : {});
        },
      }),
    );
    const { code, out } = await run(['status', '--watch'], world);
    expect(code).toBe(0);
    expect(calls).toBe(4);
    expect(out().match(/quorum/g)).toHaveLength(2);
  });

  it('--watch continues through a leader change', async () => {
    let calls = 0;
    const world: ReturnType<typeof fakeWorld> = fakeWorld(
      fakeSession({
        status: async () => {
          calls += 1;
          if (calls === 1) throw unavailable;
          world.interrupt.abort();
          return fakeStatus();
        },
      }),
    );
    const { code, out } = await run(['status', '--watch'], world);
    expect(code).toBe(0);
    expect(out()).toContain('no node answers');
    expect(out()).toContain('quorum 3 of 3');
  });

  it('--watch restores the cursor when it fails', async () => {
    let calls = 0;
    const status = async () => {
      calls += 1;
      if (calls === 2) throw new ClusterError('denied', 'a certificate of another cluster');
      return fakeStatus();
    };
    const { code, out } = await run(['status', '--watch'], fakeWorld(fakeSession({ status }), { isTty: true }));
    expect(code).toBe(1);
    expect(out().lastIndexOf('\u001b[?25h')).toBeGreaterThan(out().lastIndexOf('\u001b[?25l'));
  });
});

describe('output that cannot be written', () => {
  const stdoutFailure = { seen: 'ENOSPC: no space left on device, write', readerGone: false };

  it.each([[['status']], [['status', '--json']], [['--help']], [['version']]])('fails the command %j', async (argv) => {
    const { code, err } = await run(argv, fakeWorld(fakeSession(), { stdoutFailure }));
    expect(code).toBe(1);
    expect(err()).toContain('could not be written');
    expect(err()).toContain('ENOSPC');
  });

  it('keeps the exit code of a failed command and prints its error on stderr', async () => {
    const world = fakeWorld(() => Promise.reject(new ClusterError('refused', 'not now')), { stdoutFailure });
    const { code, err } = await run(['status', '--json'], world);
    expect(code).toBe(3);
    expect(err()).toContain('not now');
  });

  it('is not a failure when the reader closed the pipe', async () => {
    const world = fakeWorld(fakeSession(), { stdoutFailure: { seen: 'EPIPE', readerGone: true } });
    expect(await run(['status'], world)).toMatchObject({ code: 0 });
  });
});

describe('flags that depend on another', () => {
  it.each([
    [['ca', 'rotate', '--continue', '--abort'], 'not both'],
    [['ca', 'rotate', '--continue', '--root-key', 'root.key'], '--root-key'],
    [['ui', '--at', 'https://n1:7422', '--port', '8080'], '--port'],
    [['mcp', '--cert', 'a.pem', '--key', 'a.key'], '--listen'],
    [['update', 'dist', '--installed'], 'not both'],
  ])('are refused where they would do nothing: %j', async (argv, why) => {
    const { code, err } = await run(argv);
    expect([code, err()]).toEqual([2, expect.stringContaining(why)]);
  });

  it('status --every implies --watch', async () => {
    let polls = 0;
    const world: FakeWorld = fakeWorld(
      fakeSession({
        status: async () => {
          polls += 1;
          if (polls === 3) world.interrupt.abort();
          return fakeStatus();
        },
      }),
    );
    expect((await run(['status', '--every', '2s'], world)).code).toBe(0);
    expect(polls).toBe(3);
  });
});
