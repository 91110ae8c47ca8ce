/** esbuild plugins that adapt libraries to the bundle, or make them cheaper to load. */
import { readFile } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import protobuf from 'protobufjs';

/**
 * Libraries that read a file next to their own source. In a bundle `__dirname` is the release directory, so each path
 * is redirected to a copy under proto/. The build fails if a library no longer contains the text to replace.
 */
const lookUps = ['v1', 'v1alpha'].map((version) => ({
  file: new RegExp(
    `[\\\\/]@grpc[\\\\/]reflection[\\\\/]build[\\\\/]src[\\\\/]implementations[\\\\/]reflection-${version}\\.js$`,
  ),
  replace: [
    [
      `'../../proto/grpc/reflection/${version}/reflection.proto'`,
      `'proto/grpc-reflection/${version}/reflection.proto'`,
    ],
  ],
  from: '../../proto/grpc/reflection',
  to: 'grpc-reflection',
}));

/** etcd3 would parse its .proto files at every start. The bundle has the result, without etcd's user management. */
const parsedEtcdProto = {
  file: /[\\/]etcd3[\\/]lib[\\/]connection-pool\.js$/,
  // biome-ignore lint/suspicious/noTemplateCurlyInString: it is the library's source, as text
  replace: [['proto_loader_1.loadSync)(`${__dirname}/../proto/rpc.proto`', parsedProtoOf]],
};

function parsedProtoOf(path) {
  const { nested } = new protobuf.Root().loadSync(resolve(path, '../../proto/rpc.proto'), { keepCase: true }).toJSON();
  const used = Object.entries(nested.etcdserverpb.nested).filter(([name]) => !name.startsWith('Auth'));
  const root = { nested: { mvccpb: nested.mvccpb, etcdserverpb: { nested: Object.fromEntries(used) } } };
  return `proto_loader_1.fromJSON)(${JSON.stringify(root)}`;
}

/** proto-loader computes descriptors that only gRPC reflection reads, which is most of its work. They become getters. */
const lazyDescriptors = {
  file: /[\\/]@grpc[\\/]proto-loader[\\/]build[\\/]src[\\/]index\.js$/,
  replace: [
    [
      'const descriptor = require("protobufjs/ext/descriptor");',
      'const descriptor = () => require("protobufjs/ext/descriptor");',
    ],
    ['descriptor.FileDescriptor', 'descriptor().FileDescriptor'],
    ["const descriptorList = root.toDescriptor('proto3').file;", 'let encoded;'],
    [
      'bufferList = descriptorList.map(',
      "bufferList = () => encoded ??= (descriptor(), root).toDescriptor('proto3').file.map(",
    ],
    ['fileDescriptorProtos: fileDescriptors,', 'get fileDescriptorProtos() { return fileDescriptors(); },'],
    ...Object.entries({ messageDescriptor: 'message', enumDescriptor: 'enumType' }).flatMap(([name, of]) => {
      const declaration = `const ${name} = ${of}.toDescriptor('proto3');`;
      const value = `${name}.$type.toObject(${name}, descriptorOptions)`;
      return [
        [declaration, ''],
        [`type: ${value}`, `get type() { descriptor(); ${declaration} return ${value}; }`],
      ];
    }),
  ],
};

/** etcd's answers are full of 64-bit numbers, which `long` prints by repeated division. */
const nativeLongs = {
  file: /[\\/]long[\\/]umd[\\/]index\.js$/,
  replace: [
    [
      'if (this.isZero()) return "0";',
      'return ((BigInt(this.unsigned ? this.high >>> 0 : this.high) << 32n) | BigInt(this.low >>> 0)).toString(radix);',
    ],
  ],
};

/** gRPC builds some thirty trace messages for each call, even if GRPC_TRACE is not set. */
const tracesOnRequest = {
  file: /[\\/]@grpc[\\/]grpc-js[\\/]build[\\/]src[\\/]((load-balancing|resolving|retrying|subchannel)-call|internal-channel|transport)\.js$/,
  replace: [
    ['"use strict";', '"use strict"; const isTraced = process.env.GRPC_NODE_TRACE ?? process.env.GRPC_TRACE;'],
    ['this.trace(', 'isTraced && this.trace('],
  ],
};

/** Compiling the pattern of `isIPv6` takes 20 ms. */
const quickIPv4 = {
  file: /[\\/]@grpc[\\/]grpc-js[\\/]build[\\/]src[\\/](load-balancer-pick-first|subchannel-address)\.js$/,
  replace: [['(0, net_1.isIPv6)(', "((host) => host.includes(':') && net_1.isIPv6(host))("]],
};

/** A gRPC server would decode the caller's certificate for each call. It cannot change during a session. */
const certificatePerSession = {
  file: /[\\/]@grpc[\\/]grpc-js[\\/]build[\\/]src[\\/]server-interceptors\.js$/,
  replace: [
    [
      'this.stream.session.socket.getPeerCertificate()',
      '(this.stream.session.peerCertificate ??= this.stream.session.socket.getPeerCertificate())',
    ],
  ],
};

/** protobufjs generates five functions for a message at its first use. A process that only sends it needs two. */
const lazyCodecs = {
  file: /[\\/]protobufjs[\\/]src[\\/]type\.js$/,
  replace: [
    [
      'function Type(name, options) {',
      `const atFirstCall = (type, name, generate) => (scope) => {
        let generated;
        return function first() {
          generated ??= generate(type)(scope);
          if (type[name] === first) type[name] = generated;
          return generated.apply(this, arguments);
        };
      };
      function Type(name, options) {`,
    ],
    // It also compiles a constructor for every message of a file. Most of them need only this one.
    [
      'Type.generateConstructor = function generateConstructor(mtype) {',
      `Type.generateConstructor = function generateConstructor(mtype) {
        if (!mtype.fieldsArray.some((field) => field.map || field.repeated))
          return () => function Message(given) {
            if (given) for (const key of Object.keys(given)) if (given[key] != null && key !== '__proto__') this[key] = given[key];
          };`,
    ],
    ...Object.entries({
      encode: 'encoder',
      decode: 'decoder',
      verify: 'verifier',
      fromObject: 'converter.fromObject',
      toObject: 'converter.toObject',
    }).map(([name, generate]) => [
      `this.${name} = ${generate}(this)(`,
      `this.${name} = atFirstCall(this, '${name}', ${generate})(`,
    ]),
  ],
};

/** zod generates a parser for each object at its first use, which pays only if it is used often. */
const lateParsers = {
  file: /[\\/]zod[\\/]v4[\\/]core[\\/]schemas\.js$/,
  replace: [
    ['let fastpass;', 'let fastpass, uses = 0;'],
    ['if (jit && fastEnabled && ', 'if ((fastpass !== undefined || ++uses > 100) && jit && fastEnabled && '],
  ],
};

/** An esbuild plugin that patches these libraries, and adds their directories to `copies` (path in the release → source). */
export function patchLibraries(copies) {
  return {
    name: 'patch-libraries',
    setup(build) {
      for (const { file, replace, from, to } of [
        ...lookUps,
        parsedEtcdProto,
        lazyDescriptors,
        nativeLongs,
        tracesOnRequest,
        quickIPv4,
        certificatePerSession,
        lazyCodecs,
        lateParsers,
      ]) {
        build.onLoad({ filter: file }, async ({ path }) => {
          let contents = await readFile(path, 'utf8');
          for (const [seen, wanted] of replace) {
            if (!contents.includes(seen))
              return { errors: [{ text: `${path} no longer contains ${seen}: adapt scripts/lib/patch-libraries.js` }] };
            contents = contents.replaceAll(seen, typeof wanted === 'function' ? wanted(path) : wanted);
          }
          if (from !== undefined) copies.set(`proto/${to}`, resolve(dirname(path), from));
          return { contents, loader: 'js' };
        });
      }
    },
  };
}

/**
 * `import { z }` keeps all of zod, because esbuild drops unused members only from a namespace import. zod also exports
 * its messages in some fifty languages, and imports the English ones directly.
 */
export const smallerZod = {
  name: 'smaller-zod',
  setup(build) {
    build.onLoad({ filter: /[\\/]zod[\\/]v4[\\/]locales[\\/]index\.js$/ }, () => ({ contents: 'export {};' }));
    build.onLoad({ filter: /\.ts$/ }, async ({ path }) => {
      const source = await readFile(path, 'utf8');
      return { contents: source.replace("import { z } from 'zod';", "import * as z from 'zod';"), loader: 'ts' };
    });
  },
};
