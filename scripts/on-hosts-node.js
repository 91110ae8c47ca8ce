#!/usr/bin/env node
// `node scripts/on-hosts-node.js COMMAND…` runs a command with the package's Node.js first in PATH. The daemons of 0.8.0
// and earlier need it, because they cannot reach etcd on Node.js 26.
import { delimiter, dirname } from 'node:path';
import { nodeFor } from './lib/runtime.js';

const node = await nodeFor(process.arch === 'x64' ? 'amd64' : process.arch);
const PATH = [dirname(node), process.env.PATH].join(delimiter);
process.execve?.('/usr/bin/env', ['env', ...process.argv.slice(2)], { ...process.env, PATH });
throw new Error('this command needs Linux');
