/**
 * `node resolver-driver.ts DIR NETWORK FILES` starts an image, replaces /etc/resolv.conf and /etc/hosts, and prints what
 * the image then sees. It must have its own mount and network namespaces, with DIR/etc mounted on /etc.
 */
import { spawn } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { renameSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { imageRoot } from '../../src/ports/images.ts';
import { type Image, invocationOf } from '../../src/sandbox/image/enter.ts';
import type { NetworkPlan } from '../../src/services/network.ts';
import { imageSettings } from '../../src/services/testing/service-tree.ts';

const [root = '', network, files] = process.argv.slice(2);
if (statSync('/etc').ino !== statSync(join(root, 'etc')).ino) throw new Error("/etc is not the test's own");

const nameServer = '127.0.0.77';
const script = `echo started
  for _ in $(seq 150); do grep -q new /etc/hosts && grep -q ${nameServer} /etc/resolv.conf && break; sleep 0.2; done
  cat /etc/resolv.conf /etc/hosts
  nslookup -type=a shop.test 2>&1 | grep -o NXDOMAIN | head -n1
  touch /etc/hosts 2>&- && echo writable || echo read-only
  exec grep -ls "^PPid:.$$$" /proc/[0-9]*/status`;

// It answers each question with "no such name".
const server = createSocket('udp4', (question, { address, port }) => {
  question.writeUInt16BE(0x8183, 2);
  server.send(question, port, address);
});
server.bind(53, nameServer).unref();

const dir = join(root, 'release');
const keeper = [process.execPath, join(import.meta.dirname, '../../src/sandbox/programs/image-network.ts')];
const plan: NetworkPlan = {
  keeper,
  port: 80,
  door: null,
  published: [],
  furtherDoors: [],
  passages: [],
  reach: 'outside',
  domains: [],
};
const image: Image = {
  dir,
  settings: imageSettings(),
  state: join(root, 'state'),
  scratch: join(root, 'scratch'),
  overlay: files === 'writable' ? join(dir, imageRoot) : undefined,
  network: network === 'own' ? { kind: 'own', plan } : undefined,
};
const { argv, env } = invocationOf(['sh', '-c', script], { spec: {}, image, env: { PATH: '/bin' } }, 'entrypoint');
const [program = '', ...args] = argv;
const child = spawn(program, args, { env, stdio: ['ignore', 'pipe', 'inherit'] });
await once(child.stdout, 'data');
child.stdout.pipe(process.stdout);

for (const [path, text] of Object.entries({
  '/etc/resolv.conf': `nameserver ${nameServer}\n`,
  '/etc/hosts': '::1 new\n',
})) {
  writeFileSync(`${path}.new`, text);
  renameSync(`${path}.new`, path);
}
