/** The journey's application: an Express project with a native module, a worker, a migration and a report. */
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { cache } from './tree.ts';

const dependencies = { express: '5.1.0', bufferutil: '4.0.9' };
const project = { name: 'shop', version: '1.0.0', scripts: { start: 'node server.js' }, dependencies };

const prelude = `
  const fs = require('node:fs');
  const { version } = require('./package.json');
  const data = (name) => process.env.STATE_DIRECTORY + '/' + name;`;

/** bufferutil falls back to JavaScript, so the server asks whether its native module is loaded. /echo is for traffic.ts. */
const server = (first: string): string => `
  require('bufferutil');
  const native = Object.keys(require.cache).some((file) => file.endsWith('.node'));
  const express = require('express');
  const app = express().use(express.text({ type: () => true }));
  ${first}
  app.get('/', (_, response) => response.json({ native, node: process.execPath }));
  app.get('/secret', (_, response) => response.send(process.env.API_KEY));
  app.get('/data/:name', ({ params }, response) => {
    response.send(fs.existsSync(data(params.name)) ? fs.readFileSync(data(params.name)) : 'nothing yet');
  });
  app.get('/order/:item', ({ params }, response) => {
    fs.writeFileSync(data(params.item + '.ordered'), '');
    response.send('ordered');
  });
  app.all('/echo/:ms', ({ params, body = '' }, response) => {
    setTimeout(() => response.send(process.env.CLAUDECLUSTER_NODE + ' ' + version + '\\n' + body), params.ms);
  });
  app.listen(process.env.PORT, '127.0.0.1');`;

const worker = `
  setInterval(() => {
    for (const [item, state] of fs.readdirSync(data('')).map((name) => name.split('.'))) {
      if (state !== 'ordered') continue;
      console.log('shipping ' + item);
      fs.writeFileSync(data(item + '.ordered'), 'shipped by ' + version);
      fs.renameSync(data(item + '.ordered'), data(item));
    }
  }, 200);`;

/**
 * Writes the project as git has it: with a lock file, without node_modules, and without a manifest. The server runs the
 * JavaScript `first` before it adds its routes to `app`.
 */
export function writeShop(dir: string, version: string, first = ''): void {
  const locked = join(cache, `lock-${Object.entries(dependencies).flat().join('-')}`);
  if (!existsSync(join(locked, 'package-lock.json'))) {
    mkdirSync(locked, { recursive: true });
    writeFileSync(join(locked, 'package.json'), JSON.stringify(project));
    execFileSync('npm', ['install', '--package-lock-only', '--silent', '--prefix', locked]);
  }
  cpSync(locked, dir, { recursive: true });
  writeFileSync(join(dir, 'package.json'), JSON.stringify({ ...project, version }));
  writeFileSync(join(dir, '.nvmrc'), '24\n');
  const programs = {
    'server.js': server(first),
    'worker.js': worker,
    'migrate.js': "fs.appendFileSync(data('migrations'), version + ' ');",
    'report.js': "console.log('report written');",
  };
  for (const [name, text] of Object.entries(programs)) writeFileSync(join(dir, name), `${prelude}\n${text}\n`);
}
