/** Test support for commands: the shared front-end fakes, and a function that runs a command line against them. */
import { type FakeWorld, fakeWorld } from '../../client/testing/world.ts';
import { runCli } from '../cli.ts';

export * from '../../client/testing/documents.ts';
export * from '../../client/testing/world.ts';

/** Runs one command line in a fake environment. */
export async function run(argv: string[], world: FakeWorld = fakeWorld()): Promise<{ code: number } & FakeWorld> {
  return { code: await runCli(argv, world.ctx), ...world };
}
