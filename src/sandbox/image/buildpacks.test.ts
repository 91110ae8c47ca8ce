import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { imageCommand, imageRoot } from '../../ports/images.ts';
import { imageSettings } from '../../services/testing/service-tree.ts';
import { invocationOf } from './enter.ts';

const web = '/cnb/process/web';
const launcher = '/cnb/lifecycle/launcher';
const programs = [web, '/cnb/process/worker', '/bin/printf', '/layers/a/ruby/bin/ruby', '/workspace/bin/rails'];

/** Returns the steps after the image has been entered. */
function lastSteps(argv: string[], { further = [] as string[], entrypoint = [web] } = {}): string[] {
  const dir = mkdtempSync(join(tmpdir(), 'buildpacks-'));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const write = (path: string, content: string, mode: number): void => {
    mkdirSync(dirname(join(dir, imageRoot, path)), { recursive: true });
    writeFileSync(join(dir, imageRoot, path), content, { mode });
  };
  for (const path of [...programs, ...further]) write(path, '', 0o755);
  write('/layers/a/app/env.launch/PATH.prepend', '/workspace/bin:/opt', 0o644);
  write('/workspace/etc/app.yml', '', 0o644);
  const image = { dir, state: dir, settings: imageSettings({ entrypoint, command: [], workdir: '/workspace' }) };
  const steps = invocationOf(argv, { spec: {}, env: { PATH: '/cnb/process:/bin' }, image }, 'entrypoint').argv;
  return steps.slice(steps.lastIndexOf('chdir') + 2);
}

it.each([
  [imageCommand, web],
  ['worker', '/cnb/process/worker'],
  ['/cnb/process/worker --queue mail', '/cnb/process/worker --queue mail'],
  ['printf a', `${launcher} -- printf a`],
  ['ruby a.rb', `${launcher} -- ruby a.rb`],
  ['rails db:migrate', `${launcher} -- rails db:migrate`],
  ['bin/rails db:migrate', `${launcher} -- bin/rails db:migrate`],
  ['--port 8080', `${web} --port 8080`],
])('a Buildpacks image starts `%s` as `%s`', (command, started) => {
  expect(lastSteps(command.split(' '))).toEqual(['run', ...started.split(' ')]);
});

it.each(['migrate', 'etc/app.yml', 'worker --once'])(
  'the default process of Buildpacks gets `%s`, and says so',
  (text) => {
    const argv = text.split(' ');
    expect(lastSteps(argv)).toEqual(['say', expect.stringContaining('gets it as an argument'), 'run', web, ...argv]);
  },
);

it('the launcher of an image with bash gets one script, which keeps each argument as typed', () => {
  const steps = lastSteps(['printf', '%s|', '$HOME', `a 'b' "c"`, ''], { further: ['/bin/bash'] });
  expect(steps).toEqual(['run', launcher, expect.any(String)]);
  expect(String(execFileSync('/bin/sh', ['-c', steps[2] ?? '']))).toBe(`$HOME|a 'b' "c"||`);
});

it.each([[[launcher]], [[web, 'exec']]])('the entrypoint %j gets a command unchanged', (entrypoint) => {
  expect(lastSteps(['printf'], { entrypoint })).toEqual(['run', ...entrypoint, 'printf']);
});
