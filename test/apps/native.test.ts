/** An addon that a host compiles. It uses V8 directly, so it loads only in the major version that it was compiled for. */
import { expect } from 'vitest';
import { nodeVersions } from '../hosts/support/mirror.ts';
import { describeLifecycle } from './support/lifecycle.ts';
import { npmProject } from './support/project.ts';

const addon = `
#include <node.h>

NODE_MODULE_INIT() {
  auto text = [](const char* value) { return v8::String::NewFromUtf8(v8::Isolate::GetCurrent(), value).ToLocalChecked(); };
  exports->Set(context, text("headers"), text(NODE_VERSION_STRING)).Check();
}`;

const server = `
const { headers } = require('./build/Release/addon.node');
const answer = JSON.stringify({ version: '1.0.0', node: process.versions.node, headers });
require('node:http').createServer((_, response) => response.end(answer)).listen(process.env.PORT, () => console.log('listening'));`;

const newer = `v${nodeVersions[24].version}`;

describeLifecycle({
  section: 'Node.js with a native module',
  mirror: { node: [22, 24] },
  laterDownloads: [`/dist/${newer}/node-${newer}-linux-${process.arch}.tar.gz`],
  async create() {
    const project = await npmProject('npm init --yes && npm install --package-lock-only');
    project.write('binding.gyp', JSON.stringify({ targets: [{ target_name: 'addon', sources: ['addon.cc'] }] }));
    project.write('addon.cc', addon);
    project.write('server.js', server);
    return project;
  },
  versions: {
    '1.0.0': (project) => project.write('.nvmrc', 'lts/jod\n'),
    '2.0.0'(project) {
      project.write('.nvmrc', '24\n');
      project.replace('server.js', '1.0.0', '2.0.0');
    },
    '3.0.0': (project) => project.replace('server.js', 'addon.node', 'renamed.node'),
  },
  cause: /Cannot find module/,
  logLine: /listening/,
  async expectServing(request, version) {
    const node = nodeVersions[version === '1.0.0' ? 22 : 24].version;
    expect(JSON.parse((await request('/')).body)).toEqual({ version, node, headers: node });
  },
});
