/** esbuild plugins that adapt libraries to the bundle. */
import { readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { dirname, resolve } from 'node:path';

/**
 * Replaces a text in the source of a library. Throws if the library no longer contains it, which fails the build.
 * @param {string} path
 * @param {string} seen
 * @param {string} wanted
 * @returns {Promise<import('esbuild').OnLoadResult>}
 */
async function patched(path, seen, wanted) {
  const source = await readFile(path, 'utf8');
  if (!source.includes(seen))
    throw new Error(`${path} no longer contains ${seen}: adapt scripts/lib/patch-libraries.js`);
  return { contents: source.replaceAll(seen, wanted), loader: 'js' };
}

/**
 * Returns etcd's API as JSON, without etcd's user management. It is parsed by the protobufjs that will read the result,
 * which is that of etcd3's proto-loader.
 * @param {string} protoFile
 */
function parseEtcdProto(protoFile) {
  const protobuf = createRequire(createRequire(protoFile).resolve('@grpc/proto-loader'))('protobufjs');
  const { nested } = new protobuf.Root().loadSync(protoFile, { keepCase: true }).toJSON();
  const used = Object.entries(nested.etcdserverpb.nested).filter(([name]) => !name.startsWith('Auth'));
  return { nested: { mvccpb: nested.mvccpb, etcdserverpb: { nested: Object.fromEntries(used) } } };
}

/**
 * Two libraries read .proto files next to their own source, but in a bundle `__dirname` is the release directory.
 * gRPC reflection reads a copy under proto/ instead, and etcd3 gets the content of its files.
 * @param {Map<string, string>} copies Receives the directories to copy (path in the release → source).
 * @returns {import('esbuild').Plugin}
 */
export function bundleProtoFiles(copies) {
  return {
    name: 'bundle-proto-files',
    setup(build) {
      for (const version of ['v1', 'v1alpha']) {
        const filter = new RegExp(String.raw`[\\/]@grpc[\\/]reflection[\\/].*[\\/]reflection-${version}\.js$`);
        build.onLoad({ filter }, ({ path }) => {
          const [from, to] = ['../../proto/grpc/reflection', 'proto/grpc-reflection'];
          copies.set(to, resolve(dirname(path), from));
          return patched(path, `'${from}/${version}/reflection.proto'`, `'${to}/${version}/reflection.proto'`);
        });
      }
      build.onLoad({ filter: /[\\/]etcd3[\\/]lib[\\/]connection-pool\.js$/ }, ({ path }) => {
        const parsed = JSON.stringify(parseEtcdProto(resolve(path, '../../proto/rpc.proto')));
        // biome-ignore lint/suspicious/noTemplateCurlyInString: it is the library's source, as text
        return patched(path, 'loadSync)(`${__dirname}/../proto/rpc.proto`', `fromJSON)(${parsed}`);
      });
    },
  };
}

/**
 * `import { z }` keeps all of zod, with its messages in some fifty languages, because esbuild drops unused members only
 * from a namespace import. This plugin changes that import in our own source.
 * @type {import('esbuild').Plugin}
 */
export const smallerZod = {
  name: 'smaller-zod',
  setup(build) {
    build.onLoad({ filter: /\.ts$/ }, async ({ path }) => {
      const source = await readFile(path, 'utf8');
      return { contents: source.replace("import { z } from 'zod';", "import * as z from 'zod';"), loader: 'ts' };
    });
  },
};
