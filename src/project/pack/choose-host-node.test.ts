import { afterAll, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { hostNodeFile } from '../../release/host-node.ts';
import { packService } from '../pack.ts';
import type { TargetNode } from './target-nodes.ts';

const root = tempDir('host-node');
afterAll(() => removeDir(root));

/** A library for Linux with these dynamic symbols and this data. */
function library(symbol: string, data = Buffer.alloc(0), machine = 62): Buffer {
  const contents = [Buffer.from('\0.dynstr\0.data\0'), Buffer.from(`\0${symbol}\0`), data];
  const head = Buffer.alloc(64 * 4);
  head.write('7f454c460201', 'hex');
  head.writeUInt16LE(machine, 18);
  head.writeUInt32LE(64, 40);
  head.writeUInt16LE(contents.length, 60);
  let offset = head.length;
  for (const [at, { length }] of contents.entries()) {
    head.writeUInt32LE([0, 1, 9][at] ?? 0, 64 * (at + 1));
    head.writeUInt32LE(offset, 64 * (at + 1) + 24);
    head.writeUInt32LE(length, 64 * (at + 1) + 32);
    offset += length;
  }
  return Buffer.concat([head, ...contents]);
}

const [for22, for24, for26] = [127, 137, 147].map((abi) => library(`node_register_module_v${abi}`)) as [
  Buffer,
  Buffer,
  Buffer,
];
const nodeApi = library('napi_register_module_v1');
const registered = (abi: number): Buffer => library('node_module_register', Buffer.alloc(80).fill(abi, 16, 17));
const engines = (node: string) => ({ 'package.json': JSON.stringify({ engines: { node } }) });
const running = (run: string) => ({ 'claudecluster.yaml': `name: shop\n${run}` });

const upgraded: TargetNode = {
  nodeId: 'n1',
  role: 'voter',
  labels: {},
  platform: { arch: 'x64', node: '24.24.0', node26: '26.15.1' },
  outdatedFor9: null,
};

async function pack(files: Record<string, string | Buffer>, nodes = [upgraded], path = writeProject(root, files)) {
  const { source, notes, spec } = await packService({ path, nodes, env: { XDG_CACHE_HOME: `${root}/cache` } });
  const major = source.list.entries.some((entry) => entry.path === hostNodeFile) ? 26 : 24;
  return { major, notes: notes.filter((note) => /Node\.js \d/.test(note)), spec, path };
}

it.each([
  ['no native module', 26, {}],
  ['a module for Node-API', 26, { 'node_modules/a/a.node': nodeApi }],
  ['a module for 26', 26, { 'node_modules/a/a.node': for26 }],
  ['a module of NODE_MODULE for 26', 26, { 'node_modules/a/a.node': registered(147) }],
  ['a module for 24', 24, { 'node_modules/a/a.node': for24, 'node_modules/b/b.node': nodeApi }],
  ['a module of NODE_MODULE for 24', 24, { 'build/a.node': registered(137) }],
  ['modules of one package for both', 26, { 'node_modules/a/137.node': for24, 'node_modules/a/147.node': for26 }],
  ['a truncated module', 26, { 'a.node': for24.subarray(0, 100) }],
  ['engines for 24', 24, engines('^24.1')],
  ['engines up to 24', 24, engines('>=20 <25')],
  ['engines for 22', 24, engines('22.x')],
  ['engines for 28', 26, engines('>=28')],
  ['an .nvmrc for 24', 24, { ...engines('>=20'), '.nvmrc': 'v24.3.0\r\n' }],
  ['an .nvmrc with the name of 22', 24, { '.nvmrc': 'lts/jod' }],
  ['an .nvmrc for the newest LTS', 26, { '.nvmrc': 'lts/*' }],
  ['a .node-version for 26', 26, { '.node-version': '26' }],
  ['open engines', 26, engines('>=20')],
  ['engines for 24, but a module for 26', 26, { ...engines('24'), 'node_modules/a/a.node': for26 }],
  ['a package.json', 26, { ...running('run: ./a'), a: '#!/bin/sh\n', 'package.json': '{}' }],
  ['a script that starts node', 26, { ...running('run: ./a'), a: '#!/usr/bin/env node\n' }],
  ['a build that starts node', 26, running('run: a\nbuild: node b.js')],
  ['no use for Node.js', 24, { ...running('run: ./a'), a: '#!/bin/sh\n', 'public/a.js': 'node' }],
  ['its own Node.js', 24, running('run: node a.js\nbuild: make\nruntime: node 22')],
  ['an adopted unit', 24, { ...running('unit: shop.service\nport: 80'), 'package.json': '{}' }],
])('a project with %s asks for Node.js %i', async (_, major, files) => {
  expect((await pack(files)).major).toBe(major);
});

it('a module for another architecture does not count', async () => {
  const files = {
    'node_modules/a/x64.node': for24,
    'node_modules/a/arm.node': library('node_register_module_v147', undefined, 183),
  };
  const onArm = { ...upgraded, platform: { ...upgraded.platform, arch: 'arm64' } };
  expect([(await pack(files)).major, (await pack(files, [onArm])).major]).toEqual([24, 26]);
});

it('a note names the package that holds a release on 24, also when the digests are cached', async () => {
  const { path, notes } = await pack({ 'node_modules/sqlite/a.node': for24 });
  expect(notes).toEqual([expect.stringMatching(/stays on Node\.js 24.*: sqlite\./)]);
  expect(await pack({}, [upgraded], path)).toMatchObject({ major: 24, notes });
});

it('the notes compare engines and native modules with the Node.js that the release gets', async () => {
  expect((await pack(engines('>=26'))).notes).toEqual([]);
  expect((await pack({ 'node_modules/a/a.node': for22 })).notes).toEqual([
    'a (only 22) has no native module for Node.js 26.15.1 on n1. Install the dependencies with that version of Node.js.',
  ]);
});

it('a release stays on 24 while any node is of 0.9.0, and its service.json is the same either way', async () => {
  const older: TargetNode = { nodeId: 'n2', role: 'worker', labels: {}, outdatedFor9: 'package' };
  const files = { 'package.json': '{"version": "1.0.0"}' };
  const [mixed, all] = [await pack(files, [upgraded, older]), await pack(files)];
  expect([mixed.major, all.major]).toEqual([24, 26]);
  expect(mixed.spec).toEqual(all.spec);
  expect((await pack({ 'a.node': for26 }, [upgraded, older])).major, 'it cannot run on 24').toBe(26);
});
