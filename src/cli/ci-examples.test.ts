import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { afterAll, describe, expect, it } from 'vitest';
import { parseDocument } from 'yaml';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { fakeWorld, run, unavailable } from './testing/fakes.ts';

const cwd = tempDir('ci-examples');
afterAll(() => removeDir(cwd));

describe.each(['github-actions.yml', 'gitlab-ci.yml'])('the pipeline contrib/ci/%s', (name) => {
  const text = readFileSync(new URL(`../../contrib/ci/${name}`, import.meta.url), 'utf8');

  it('is YAML whose scripts are valid shell', () => {
    const document = parseDocument(text);
    expect(document.errors).toEqual([]);
    const scripts: unknown[] = [];
    JSON.stringify(document.toJS(), (key, value) => {
      if (key.endsWith('script') || (key === 'run' && typeof value === 'string')) scripts.push(...[value].flat());
      return value;
    });
    expect(new Set(scripts.map((script) => typeof script))).toEqual(new Set(['string']));
    expect(spawnSync('bash', ['-n'], { input: scripts.join('\n'), encoding: 'utf8' })).toMatchObject({
      status: 0,
      stderr: '',
    });
  });

  it('gives the client the Node.js that it needs, and cancels no run that waits', () => {
    const { engines } = JSON.parse(readFileSync(new URL('../../package.json', import.meta.url), 'utf8'));
    const { concurrency, workflow } = parseDocument(text).toJS();
    expect(`>=${/(?:node-version: |image: node:)(\d+)$/m.exec(text)?.[1]}`).toBe(engines.node);
    expect(concurrency?.queue === 'max' || workflow.auto_cancel.on_new_commit === 'none').toBe(true);
  });

  it('has commands that get as far as the cluster without a terminal', async () => {
    const commands = [...text.matchAll(/^(?:#| +-| +run:) +claudecluster (.*)$/gm)].map(([, words = '']) =>
      words.split(' ').map((word) => word.replaceAll('"', '').replace('$RUNNER_TEMP', cwd)),
    );
    expect(commands.map(([command]) => command)).toEqual(['operator', 'deploy', 'rollback']);
    for (const argv of commands) {
      const { err } = await run(
        argv,
        fakeWorld(() => Promise.reject(unavailable), { cwd }),
      );
      expect(err(), argv.join(' ')).toContain(unavailable.message);
    }
  });
});
