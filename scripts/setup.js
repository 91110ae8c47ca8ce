#!/usr/bin/env node
// Prepares a fresh clone: `node scripts/setup.js --for PURPOSE`, with a purpose of lib/setup.js. It uses only
// Node.js builtins, because it runs before node_modules exists. It prints nothing if there is nothing to do, and exits
// with 1 and instructions if a manual step is needed.
import { purposes, SetupProblem, setup } from './lib/setup.js';

/** @param {string[]} args */
function purposeOf(args) {
  const at = args.indexOf('--for');
  const purpose = at === -1 ? 'test' : purposes.find((one) => one === args[at + 1]);
  if (purpose === undefined || args.length > (at === -1 ? 0 : 2)) {
    throw new SetupProblem(`usage: node scripts/setup.js --for ${purposes.join('|')}`, 2);
  }
  return purpose;
}

try {
  await setup(purposeOf(process.argv.slice(2)));
} catch (problem) {
  if (!(problem instanceof SetupProblem)) throw problem;
  console.error(`setup: ${problem.message}`);
  process.exitCode = problem.exitCode;
}
