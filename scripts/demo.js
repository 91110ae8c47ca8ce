#!/usr/bin/env node
// `npm run demo`: deployments, a rollback and an update on a local cluster. This file only prepares the clone,
// because it runs before node_modules exists. The demo itself is in lib/demo.ts.
import { SetupProblem, setup } from './lib/setup.js';

try {
  await setup('demo');
} catch (problem) {
  if (!(problem instanceof SetupProblem)) throw problem;
  console.error(`demo: ${problem.message}`);
  process.exit(problem.exitCode);
}
const { main } = await import('./lib/demo.ts');
process.exit(await main());
