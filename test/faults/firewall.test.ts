/** The rule of docs/operating/proxy.md, between two network namespaces that the test creates. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { undoAfterPart } from '../../scripts/checks/leftovers.js';
import { assignedPorts } from '../../src/services/port-claims.ts';
import { removeDir, tempDir } from '../support/temp.ts';

const [first = 0, last = 0] = assignedPorts.split('-').map(Number);
const ports = [80, 443, 7443, first - 1, first, last, last + 1];
const [host, visitor] = [`firewall-${process.pid}-host`, `firewall-${process.pid}-visitor`];

const ip = (words: string): unknown => execFileSync('ip', words.split(' '));
const nodeIn = (space: string, script: string): string[] => [
  'netns',
  'exec',
  space,
  process.execPath,
  '--input-type=module',
  '-e',
  `import net from 'node:net'; import { once } from 'node:events'; ${script}`,
];

function closedPorts(space: string, address: string): number[] {
  const script = `for (const port of [${ports}]) await once(net.connect(port, '${address}').end(), 'connect').catch(() => console.log('' + port))`;
  return execFileSync('ip', nodeIn(space, script), { encoding: 'utf8' }).split('\n').filter(Boolean).map(Number);
}

it("the documented firewall rule closes the slots' ports to other machines, and nothing else", async () => {
  for (const space of [host, visitor]) {
    undoAfterPart('ip', 'netns', 'delete', space);
    ip(`netns add ${space}`);
    onTestFinished(() => void ip(`netns delete ${space}`));
  }
  ip(`-n ${host} link add eth0 type veth peer name eth0 netns ${visitor}`);
  for (const [index, space] of [host, visitor].entries()) {
    ip(`-n ${space} address add 192.0.2.${index + 1}/24 dev eth0`);
    ip(`-n ${space} address add 2001:db8::${index + 1}/64 dev eth0 nodad`);
    for (const link of ['lo', 'eth0']) ip(`-n ${space} link set ${link} up`);
  }
  const listen = `for (const port of [${ports}]) await once(net.createServer().listen(port), 'listening'); console.log()`;
  const server = spawn('ip', nodeIn(host, listen));
  onTestFinished(() => void server.kill());
  await once(server.stdout, 'data');
  const addresses = ['192.0.2.1', '2001:db8::1'];
  for (const address of addresses) expect(closedPorts(visitor, address)).toEqual([]);

  const manual = readFileSync(new URL('../../docs/operating/proxy.md', import.meta.url), 'utf8');
  const file = join(tempDir('firewall'), 'claudecluster.nft');
  onTestFinished(() => removeDir(dirname(file)));
  writeFileSync(file, /```nft\n(.+?)```/s.exec(manual)?.[1] ?? '');
  execFileSync('ip', ['netns', 'exec', host, 'nft', '-f', file]);
  for (const address of addresses) expect(closedPorts(visitor, address)).toEqual([first, last]);
  expect(closedPorts(host, '127.0.0.1')).toEqual([]);
});
