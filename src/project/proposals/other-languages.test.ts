import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { zipOf } from '../../../test/support/zip.ts';
import { parseManifest } from '../manifest/manifest.ts';
import { packService } from '../pack.ts';
import { type ProposalOptions, proposeManifest } from './propose.ts';

const root = tempDir('languages');
afterAll(() => removeDir(root));

type Files = Record<string, string | Buffer>;
const jarOf = (manifest: string, java = 17, name = 'a/Main.class'): Buffer =>
  zipOf(
    { name: 'META-INF/MANIFEST.MF', text: manifest },
    { name, text: `....\0\0\0${String.fromCharCode(java + 44)}` },
  );
const jar = jarOf('Main-Class: a.Main\r\n');
const spring = jarOf(
  'Main-Class: org.springfra\r\n mework.boot.loader.JarLauncher\r\nStart-Class: a.Main',
  21,
  'BOOT-INF/classes/a/Main.class',
);
const script = '#!/bin/sh\n';
const attended = { build: { isUnattended: false }, domain: ['shop.test'] };

function propose(files: Files, options: ProposalOptions = attended) {
  const { text = '', notes = [] } = proposeManifest(writeProject(root, files), options) ?? {};
  return { ...parseManifest(text), notes: notes.join() };
}

it.each<[string, Files]>([
  ['my shop (1).jar', { 'my shop (1).jar': jar, 'library.jar': jarOf(''), 'cut.jar': jar.subarray(0, 60) }],
  ['target/a.jar', { 'pom.xml': '', mvnw: script, 'target/a.jar': jar, 'target/original-a.jar': jar }],
  ['build/libs/a-all.jar', { gradlew: script, 'build/libs/a.jar': jar, 'build/libs/a-all.jar': jar }],
  ['launch.jar', { 'launch.jar': Buffer.concat([Buffer.from(script), jar]) }],
])("the executable jar %s is proposed with Debian's Java and a fixed port", (path, files) => {
  expect(propose(files)).toMatchObject({ run: ['java', '-jar', path], port: 8080, packages: ['default-jre-headless'] });
});

it('a jar of Spring Boot listens on the port that the host chooses, and gets the Java of its own classes', () => {
  expect(propose({ 'a.jar': spring })).toMatchObject({
    run: ['java', '-jar', 'a.jar', '--server.port=$PORT'],
    port: null,
    env: { SERVER_ADDRESS: '127.0.0.1' },
    packages: ['openjdk-21-jre-headless'],
    notes: expect.stringContaining('needs Java 21'),
  });
});

it('a jar does not replace the command of a project that has one', () => {
  expect(propose({ 'a.jar': jar, 'start.sh': '#!/bin/sh\njava -Xmx1g -jar a.jar' }).run).toEqual(['./start.sh']);
  expect(propose({ 'a.jar': jar, 'package.json': '{}', 'index.js': '' }).run).toEqual(['node', 'index.js']);
});

it("a script that deploys a Procfile keeps the hosts' own Java", () => {
  const [files, unattended] = [{ 'a.jar': jar, Procfile: 'web: java -jar a.jar' }, { build: { isUnattended: true } }];
  expect(propose(files, unattended)).not.toHaveProperty('packages');
  expect(propose(files)).toHaveProperty('packages');
  expect(propose({ 'a.jar': jar }, unattended)).toHaveProperty('packages');
});

it.each<[string, Files, string]>([
  ['WordPress', { 'public/index.php': '', 'public/wp-settings.php': '' }, 'frameworks.md#wordpress'],
  ['plain PHP', { 'index.php': '' }, 'frameworks.md#php'],
  ['Laravel', { 'composer.json': '', artisan: '#!/usr/bin/env php', 'package.json': '{}' }, '#php'],
  ['PHP for Heroku', { 'composer.json': '', Procfile: 'web: vendor/bin/heroku-php-apache2 web/' }, '#php'],
  ['PHP with a bundler', { 'public/index.php': '', 'package.json': '{"scripts":{"start":"vite"}}' }, '#php'],
  ['Maven before its build', { 'pom.xml': '', mvnw: script }, 'build an executable jar'],
  ['two jars', { 'a.jar': jar, 'b.jar': jar }, 'only one of a.jar and b.jar'],
  ['Go', { 'go.mod': '', 'package.json': '{}' }, '`run: ./shop`'],
  ['Python', { 'bot.py': '' }, '`run: python3'],
  ['a generator of sites in Python', { 'pelicanconf.py': '' }, '`static: DIRECTORY`'],
  ['Rust with SQLite', { 'Cargo.toml': 'rusqlite = "1"' }, 'SQLite (rusqlite in Cargo.toml)'],
  ['PHP with uploads', { 'index.php': '', 'uploads/.keep': '' }, '`data: [uploads]`'],
  ['an unknown language', { 'main.zig': '' }, 'the command that starts'],
  ['Node.js', { 'package.json': '{}' }, '`run: node server.js`'],
])('a project of %s gets no proposal, and advice for its language', async (_, files, advice) => {
  const path = writeProject(root, files);
  rmSync(join(path, 'claudecluster.yaml'));
  expect(proposeManifest(path, attended)).toBeNull();
  await expect(packService({ path })).rejects.toMatchObject({ detail: { next: expect.stringContaining(advice) } });
});

it('a project without a proposal is told of `run` and `static`, and then of its needs, each on its own line', async () => {
  const path = writeProject(root, { 'main.zig': '', 'uploads/.keep': '', '.tool-versions': 'zig 0.14.0' });
  rmSync(join(path, 'claudecluster.yaml'));
  const next = [
    'create it with `name: shop`, and `run` with the command that starts the application (for a site without a server, write `static: DIRECTORY` and a `domain` instead of `run`), or pass --manifest FILE.',
    'The project seems to write to uploads. To keep those files, add `data: [uploads]`.',
    "The project pins zig 0.14.0 (.tool-versions), which hosts do not install: they have only their distribution's `packages`. If it needs that version, build it on your machine or deploy an image.",
  ].join('\n');
  await expect(packService({ path })).rejects.toMatchObject({ detail: { next } });
});
