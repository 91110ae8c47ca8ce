import type { Plugin } from 'esbuild';

export function patchLibraries(copies: Map<string, string>): Plugin;
export const smallerZod: Plugin;
