import { expect, it } from 'vitest';
import { checkSignOfText, execCodeOfText, saysLostPeer, signsOfText, whyCodeOfText } from './previous-texts.ts';

it.each([
  ['exit code 1', 'exit'],
  ['exit code 127', 'no-program'],
  ['exit code 137', 'sigkill'],
  ['killed by SIGKILL', 'sigkill'],
  ['killed by SIGABRT', 'signal'],
  ['out of memory (limit 64 MiB): raise `limits.memory`', 'out-of-memory'],
  ['restarting', 'restarting'],
  ['its data is missing: /srv/a; next: mount its volume', 'missing-data'],
  ['not started: the deployment was stopped', 'not-started'],
  ['stopped by hand', 'other'],
])('the reason "%s" of 0.9.0 has the code %s', (why, code) => expect(whyCodeOfText(why)).toBe(code));

it('the `exec` checks of the package and the supervisor of 0.9.0 can time out', () => {
  const answers = ['no result within 5000 ms', 'the check failed: no result within 5000 ms', 'exit code 1'];
  expect(answers.map(execCodeOfText)).toEqual(['timeout', 'timeout', 'exit']);
});

it.each([
  ['HTTP status 503 for Host shop.example', { cause: 503 }],
  ['no response within 5s', { cause: 'timeout' }],
  [
    'nothing listens on port 80; shop listens on 81, 82',
    { cause: 'refused', silentPort: { port: 80, others: [81, 82] } },
  ],
  ['the response is not HTTP', {}],
])('the failed check "%s" of 0.9.0 has its sign', (seen, sign) => expect(checkSignOfText(seen)).toEqual(sign));

it('a failure that 0.9.0 has recorded shows its exit', () => {
  expect(signsOfText('started 3 times, exit code 127')).toEqual({ whyCode: 'no-program' });
});

it('a task of 0.9.0 says that it has lost its peer', () => {
  expect(['lost the connection to n1', 'the disk is full'].map(saysLostPeer)).toEqual([true, false]);
});
