/** Types of setup.js, which is plain JavaScript because it runs before node_modules exists. */
export class SetupProblem extends Error {
  exitCode: number;
}
export function setup(purpose: 'test' | 'versions' | 'hosts' | 'page' | 'demo' | 'bench' | 'sim' | 'ci'): Promise<void>;
export function checkNode(version: string): void;
export function checkEtcd(said: string | null): void;

interface LockFile {
  packages?: Record<string, { version?: string; optional?: boolean }>;
}
export function modulesAreCurrent(lock: LockFile, installed: LockFile): boolean;
export function findProgram(program: string, path?: string): string | undefined;
export function commandByHand(packages: string[]): string;
/** Returns the absolute path of the Node.js binary for the simulation. */
export function simulationNode(): string;
/** Absolute path of the MCP inspector's program, as setup for 'page' and 'ci' installs it. */
export const inspectorFile: string;
