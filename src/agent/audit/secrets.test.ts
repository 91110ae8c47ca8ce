import { expect, it } from 'vitest';
import { redactCommand, withoutSecrets } from './secrets.ts';

it.each([
  [['systemctl', 'restart', 'web'], 'systemctl restart web'],
  [['mysql', '--password', 'hunter2', '-e', 'select 1'], 'mysql --password *** -e "select 1"'],
  [['mysql', '--password=hunter2'], 'mysql --password=***'],
  [['sh', '-c', 'API_KEY=hunter2 DB_PASSWORD="hunter2 x" run'], 'sh -c "API_KEY=*** DB_PASSWORD=*** run"'],
  [['curl', 'https://ann:hunter2@host/x'], 'curl https://ann:***@host/x'],
  [['curl', '-H', 'Authorization: Bearer hunter2'], 'curl -H "Authorization: Bearer ***"'],
  [['claudecluster', 'join', 'CC1.abc.def.hunter2'], 'claudecluster join ***'],
])('a secret in a command line is redacted: %j', (argv, words) => {
  expect(redactCommand(argv)).toBe(words);
});

it.each([
  'credential: hunter2',
  '{"credentials":"hunter2 and more"}',
  'https://ann:hunter2@hooks.example/x',
  'authorization: Bearer hunter2',
  '"authorization":"Basic hunter2"',
  'AWS_SECRET="hunter2 hunter2"',
  "private_key = 'hunter2'",
  '{\\"password\\":\\"hunter2\\"}',
  'password="hunter2',
])('a secret in a log or configuration is redacted: %s', (text) => {
  expect(withoutSecrets(text, '(removed)')).toContain('(removed)');
  expect(withoutSecrets(text, '(removed)')).not.toContain('hunter2');
});
