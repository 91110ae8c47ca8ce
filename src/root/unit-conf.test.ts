import { expect, it } from 'vitest';
import { dropInOf } from './unit-conf.ts';

const service = (...lines: string[]): string => ['[Service]', ...lines, ''].join('\n');

it('the drop-in contains only the limits, timeouts and variables of unit.conf', () => {
  const text =
    '# ours\n\n[Service]\n  LimitNOFILE=32768 \r\n; more\nMemoryMax=2G\nWatchdogSec=120\nEnvironment=RELEASE_A=b=c\n';
  expect(dropInOf(text)).toBe(
    service('LimitNOFILE=32768', 'MemoryMax=2G', 'WatchdogSec=120', 'Environment=RELEASE_A=b=c'),
  );
  expect(dropInOf('# nothing\n[Service]\n')).toBe('');
});

it.each([
  'User=root',
  'ExecStart=/bin/sh',
  'ExecStartPre=+/bin/sh',
  'EnvironmentFile=/tmp/x',
  'AmbientCapabilities=CAP_SYS_ADMIN',
  'ProtectSystem=no',
  'ReadWritePaths=/',
  'LimitCORE=infinity',
  'TimeoutStartSec=1',
  'Restart=no',
  'constructor=1',
  'limitnofile=4096',
])('a unit.conf key outside the allowlist is refused by name: %s', (line) => {
  expect(() => dropInOf(service(line))).toThrow(`sets ${line.slice(0, line.indexOf('='))}, which is not allowed`);
});

it.each([
  'LimitNOFILE=1',
  'LimitNOFILE=infinity',
  'LimitNOFILE=4096:8192',
  'TasksMax=5',
  'MemoryMax=1M',
  'MemoryMax=90%',
  'WatchdogSec=5',
  'WatchdogSec=0',
  'TimeoutStopSec=600',
  'CPUWeight=',
])('a unit.conf value that would hinder the guard is refused: %s', (line) => {
  expect(() => dropInOf(service(line))).toThrow(
    `sets ${line.slice(0, line.indexOf('='))} to a value that is not allowed`,
  );
});

it.each([
  'NODE_OPTIONS=--require=/tmp/x.js',
  'NODE_PATH=/tmp',
  'LD_PRELOAD=/tmp/x.so',
  'LD_LIBRARY_PATH=/tmp',
  'PATH=/tmp',
  'OPENSSL_CONF=/tmp/x',
  'GCONV_PATH=/tmp',
  'CLAUDECLUSTER_RUN=/tmp',
  'NOTIFY_SOCKET=/tmp/x',
  'RELEASE_A=b LD_PRELOAD=/tmp/x.so',
  'RELEASE_A="b"',
  'RELEASE_A=%h',
  'RELEASE_A=b\\',
  '',
])('a unit.conf variable that could inject code or hide another variable is refused: %s', (value) => {
  expect(() => dropInOf(service(`Environment=${value}`))).toThrow('sets Environment to a value that is not allowed');
});

it.each([
  ['[Unit]\nOnFailure=x.service', 'has a section'],
  ['[Install]\nAlias=ssh.service', 'has a section'],
  ['[Service]\n[Unit]', 'has a section'],
  ['LimitNOFILE=4096', 'outside of a section'],
  ['[Service]\nLimitNOFILE=4096\\\nUser=root', 'sets LimitNOFILE to a value'],
  ['[Service]\nLimitNOFILE=4096\nLimitNOFILE=8192', 'sets LimitNOFILE twice'],
  ['[Service]\nLimitNOFILE = 4096', 'not a setting'],
  ['[Service]\n\0', 'not a setting'],
])('a malformed unit.conf is refused: %j', (text, why) => {
  expect(() => dropInOf(text)).toThrow(why);
});
