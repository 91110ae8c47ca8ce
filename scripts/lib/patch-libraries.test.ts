/** The patches must change only the speed of a library, so each test compares a patched bundle with a plain one. */
import { createRequire } from 'node:module';
import { join } from 'node:path';
import type { MessageTypeDefinition, MethodDefinition, ServiceDefinition } from '@grpc/proto-loader';
import { build, type Plugin } from 'esbuild';
import fc from 'fast-check';
import { beforeAll, expect, it } from 'vitest';
import { repoRoot } from '../../test/support/cli.ts';
import { tempDir } from '../../test/support/temp.ts';
import { patchLibraries } from './patch-libraries.js';

const contents = `
  export { default as Long } from './node_modules/long/umd/index.js';
  export { loadSync } from '@grpc/proto-loader';
  export * as z from 'zod';`;

interface Libraries {
  Long: new (low: number, high: number, unsigned: boolean) => { toString(radix?: number): string };
  loadSync: typeof import('@grpc/proto-loader').loadSync;
  z: typeof import('zod');
}

async function bundled(plugins: Plugin[]): Promise<Libraries> {
  const outfile = join(tempDir('patched'), 'libraries.cjs');
  await build({ stdin: { contents, resolveDir: repoRoot }, bundle: true, platform: 'node', outfile, plugins });
  return createRequire(outfile)(outfile);
}

let both: Libraries[] = [];
beforeAll(async () => {
  both = await Promise.all([bundled([]), bundled([patchLibraries(new Map())])]);
});

function expectSame(use: (libraries: Libraries) => unknown) {
  const [plain, patched] = both.map(use);
  expect(patched).toEqual(plain);
}

const forAll = <T>(arbitrary: fc.Arbitrary<T>, check: (value: T) => void) =>
  fc.assert(fc.property(arbitrary, check), { seed: 1, numRuns: 300 });

it('the patched `long` prints every 64-bit number as the original does', () => {
  forAll(
    fc.tuple(fc.integer(), fc.integer(), fc.boolean(), fc.constantFrom(undefined, 2, 16)),
    ([low, high, unsigned, radix]) => expectSame(({ Long }) => new Long(low, high, unsigned).toString(radix)),
  );
});

const definitionsOf = ({ loadSync }: Libraries) =>
  loadSync(join(repoRoot, 'node_modules/etcd3/proto/rpc.proto'), {
    keepCase: true,
    longs: String,
    defaults: true,
    oneofs: true,
  });

it('the patched protobuf codecs write and read the same messages, at their first call and later', () => {
  const methods = new Map(
    both.map((libraries) => [libraries, (definitionsOf(libraries)['etcdserverpb.KV'] as ServiceDefinition).Txn]),
  );
  const bytes = fc.uint8Array().map((array) => Buffer.from(array));
  const put = fc.record(
    { key: bytes, value: bytes, lease: fc.bigInt(0n, 2n ** 63n - 1n).map(String) },
    { requiredKeys: [] },
  );
  forAll(fc.array(put), (puts) =>
    expectSame((libraries) => {
      const { requestSerialize, requestDeserialize } = methods.get(libraries) as MethodDefinition<object, object>;
      const written = requestSerialize({ success: puts.map((request_put) => ({ request_put })) });
      return [written, requestDeserialize(written)];
    }),
  );
});

it('the patched proto-loader still has the descriptors for gRPC reflection', () => {
  expectSame((libraries) => {
    const definitions = definitionsOf(libraries);
    return ['PutRequest', 'AlarmType'].map((name) => {
      const { type, fileDescriptorProtos } = definitions[`etcdserverpb.${name}`] as MessageTypeDefinition<
        object,
        object
      >;
      return { type, fileDescriptorProtos };
    });
  });
});

it('the patched zod gives the same results before and after it generates a parser', () => {
  const schemaOf = ({ z }: Libraries) =>
    z.strictObject({ id: z.string(), count: z.number().default(1), note: z.string().optional() });
  const schemas = new Map(both.map((libraries) => [libraries, schemaOf(libraries)]));
  const value = fc.constantFrom('a', 'b', 1, null, undefined);
  forAll(fc.record({ id: value, count: value, note: value, other: value }, { requiredKeys: [] }), (input) =>
    expectSame((libraries) => {
      const result = schemas.get(libraries)?.safeParse(input);
      return result?.data ?? result?.error?.issues;
    }),
  );
});
