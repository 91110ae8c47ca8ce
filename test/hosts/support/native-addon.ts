/** A native module that uses V8 directly, so only the major version of Node.js that it was compiled for loads it. */
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { type Major, runtimeCache, runtimePackage } from '../../../scripts/lib/runtime.js';
import { runtimeArchive } from '../../../src/release/runtime-archive.js';
import { cached } from './mirror-files.ts';
import { architecture } from './packages.ts';

const run = promisify(execFile);

/** NODE_MODULE is how nan registers a module. */
const source = `#include <node.h>
void Init(v8::Local<v8::Object> exports) {
  v8::Isolate* isolate = v8::Isolate::GetCurrent();
  auto name = v8::String::NewFromUtf8Literal(isolate, "builtFor");
  exports->Set(isolate->GetCurrentContext(), name, v8::Integer::New(isolate, NODE_MAJOR_VERSION)).Check();
}
NODE_MODULE(addon, Init)
`;

/** Returns the path of the module, which exports `builtFor`. It needs g++. */
export async function nativeAddon(major: Major): Promise<string> {
  const runtime = runtimePackage(architecture(), major);
  const dir = await cached(`addon-${runtime.name}-${runtime.version}`, async (to, scratch) => {
    await run('tar', ['-xzf', await runtimeArchive(runtime, runtimeCache), '-C', scratch, 'package/include']);
    writeFileSync(join(scratch, 'addon.cc'), source);
    const flags = ['-std=c++20', '-shared', '-fPIC', '-s', '-Ipackage/include/node'];
    await run('g++', [...flags, 'addon.cc', '-o', join(to, 'addon.node')], { cwd: scratch });
  });
  return join(dir, 'addon.node');
}
