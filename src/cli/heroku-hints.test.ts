import { expect, it } from 'vitest';
import { run } from './testing/fakes.ts';

it.each([
  ['ps -a shop', 'services show'],
  ['ps --help', 'services show'],
  ['ps:scale web=2 worker=3', 'deploy'],
  ['scale web=2', 'deploy'],
  ['ps:resize web=standard-2x', 'deploy'],
  ['ps:restart', 'restart'],
  ['ps:stop worker', 'stop'],
  ['ps:exec', 'run'],
  ['config --app shop', 'secrets list'],
  ['config:get TOKEN', 'secrets list'],
  ['config:set TOKEN=swordfish -a shop', 'secrets set'],
  ['config:unset TOKEN', 'secrets remove'],
  ['psql', 'run'],
  ['pg:psql -c "select 1"', 'run'],
  ['pg:info', 'database'],
  ['pg:backups:url', 'snapshots list'],
  ['pg:backups:capture', 'snapshots save'],
  ['pg:backups:restore', 'snapshots restore'],
])("Heroku's `%s` gets a hint to `%s`, and no argument is repeated", async (typed, ours) => {
  const { code, out, err } = await run(typed.split(' '));
  expect([code, out()]).toEqual([2, '']);
  expect(err()).toContain(`claudecluster ${ours}`);
  expect(err()).not.toContain('swordfish');
  expect((await run([...ours.split(' '), '--help'])).out()).toContain(`Usage: claudecluster ${ours} `);
});

it('with --json, the hint is the `next` of the error', async () => {
  expect((await run(['--json', 'ps:restart'])).json()).toEqual([
    { error: { code: 'usage', message: "unknown command 'ps:restart'", next: 'claudecluster restart NAME' } },
  ]);
});

it.each(['constructor', 'addons:create'])('%s is an unknown command without a hint', async (word) => {
  const { code, err } = await run([word]);
  expect([code, err()]).toEqual([2, `error: unknown command '${word}'\n  next:   claudecluster --help\n`]);
});
