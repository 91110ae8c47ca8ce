/** `node fill-modules.js COUNT` writes different files of 1 kB into ./node_modules, ten in a directory. */
import { createHash } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';

const count = Number(process.argv[2]);
for (let at = 0; at < count; at += 1) {
  const parent = `node_modules/package-${Math.floor(at / 100)}/part-${Math.floor(at / 10) % 10}`;
  if (at % 10 === 0) mkdirSync(parent, { recursive: true });
  const line = `export const digest = '${createHash('sha256').update(`${at}`).digest('hex')}';\n`;
  writeFileSync(`${parent}/module-${at}.js`, line.repeat(11));
}
