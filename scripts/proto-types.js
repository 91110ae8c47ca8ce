#!/usr/bin/env node
// Generates the TypeScript types in src/api/generated/ from proto/claudecluster.proto. `--check` writes nothing and
// fails if they are out of date.
import { execFileSync } from 'node:child_process';
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const repo = dirname(dirname(fileURLToPath(import.meta.url)));
const generatedDir = join(repo, 'src', 'api', 'generated');

/** These options must match those of loadProto(), or the types will be wrong. */
const reading = ['--longs=Number', '--enums=String', '--defaults', '--oneofs'];
/** `XMessage` is what arrives, with every field; `XInput` is what may be sent. */
const names = ['--inputTemplate=%sInput', '--outputTemplate=%sMessage'];
/** Without `--grpcLib` there are no interfaces of clients and handlers. The table of methods derives both. */
const modules = ['--targetFileExtension=.ts', '--importFileExtension=.ts'];

/** @param {string} outDir */
function generate(outDir) {
  const loader = dirname(createRequire(import.meta.url).resolve('@grpc/proto-loader/package.json'));
  const program = join(loader, 'build', 'bin', 'proto-loader-gen-types.js');
  const argv = [program, ...reading, ...names, ...modules, '--includeComments', '-I', 'proto', '-O', outDir];
  execFileSync(process.execPath, [...argv, '--', 'claudecluster.proto'], { cwd: repo, stdio: 'inherit' });
}

/** @param {string} dir @returns {Record<string, string>} path → content */
function contents(dir) {
  const files = readdirSync(dir, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  const paths = files.map((entry) => join(entry.parentPath, entry.name)).sort();
  return Object.fromEntries(paths.map((path) => [path.slice(dir.length), readFileSync(path, 'utf8')]));
}

const fresh = mkdtempSync(join(tmpdir(), 'claudecluster-proto-'));
try {
  generate(fresh);
  if (!process.argv.includes('--check')) {
    rmSync(generatedDir, { recursive: true, force: true });
    cpSync(fresh, generatedDir, { recursive: true });
  } else if (JSON.stringify(contents(fresh)) !== JSON.stringify(contents(generatedDir))) {
    console.error('src/api/generated does not match proto/: run `npm run proto` and commit the result');
    process.exitCode = 1;
  }
} finally {
  rmSync(fresh, { recursive: true, force: true });
}
