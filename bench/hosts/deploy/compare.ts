/** Runs the chosen parts of the comparison of deployments, one method after the other. */
import { type App, binary, manyFiles, nodeRed, shop } from './apps.ts';
import { measureCosts, measureFloor, measureRollback, measureScale, type Run } from './costs.ts';
import { measureFaults } from './faults.ts';
import { ansible, capistrano, claudecluster, type DeployMethod, script, withApp } from './methods.ts';
import { type Column, deploymentTable } from './rows.ts';
import type { Site } from './site.ts';

/**
 * claudecluster runs last, so that its daemons take no CPU from the others. The script runs right before it, because the
 * speed of a virtual machine drifts.
 */
export const deployMethods = [capistrano, ansible, script, claudecluster];

export const parts = ['node-red', 'rollback', 'binary', 'files', 'faults'];

export interface Choice extends Pick<Run, 'runs' | 'verbose' | 'trace'> {
  methods: DeployMethod[];
  parts: string[];
  /** The larger number of files. The smaller one is a tenth of it. */
  files: number;
}

/** In Markdown. */
export interface Tables {
  figures: string;
  /** The excerpt for the README, if that has one. */
  readme?: string;
}

async function measure(site: Site, column: Column, choice: Choice): Promise<void> {
  const { method } = column;
  const has = (part: string): boolean => choice.parts.includes(part);
  const runOf = (app: App): Run => ({ ...choice, site, method, app });
  await method.prepare?.(site);
  if (has('node-red') || has('rollback')) {
    await withApp(runOf(nodeRed), async (run) => {
      column.nodeRed = await measureCosts(run);
      if (has('rollback') && method === script) column.floorSeconds = await measureFloor(run);
      if (has('rollback') && method === claudecluster) column.rollbackSeconds = await measureRollback(run);
    });
  }
  if (has('binary')) column.binary = await withApp(runOf(binary), measureCosts);
  if (has('faults')) column.faults = await withApp(runOf(shop), () => measureFaults(site, method));
  if (has('files') && method === claudecluster) {
    column.fewFiles = await withApp(runOf(manyFiles(choice.files / 10)), measureScale);
    column.manyFiles = await withApp(runOf(manyFiles(choice.files)), measureScale);
  }
}

/** The table has claudecluster's column first, and then the script's. */
export async function compareDeployments(site: Site, choice: Choice): Promise<Tables> {
  const columns: Column[] = [];
  for (const method of choice.methods) {
    console.error(`\n${method.name}`);
    const column = { method };
    columns.unshift(column);
    // A late failure must not lose the figures before it.
    await measure(site, column, choice).catch((thrown: unknown) => {
      console.error(deploymentTable(columns, choice.files));
      throw thrown;
    });
  }
  return { figures: deploymentTable(columns, choice.files) };
}
