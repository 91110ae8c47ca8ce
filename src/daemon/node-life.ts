/**
 * The life of a node, from its start to its end, whatever it is in its cluster: life/voter or life/worker. life/join: from a
 * process to a voter of its cluster · life/watch-self: what it knows of its own health · life/keep-tidy: order on its disk ·
 * life/farewell: all of it back again, in order. What it is made of (life/parts) comes from compose/node.ts or compose/worker.ts.
 */
import type { GrpcServer } from '../grpc/server.ts';
import { settleByRoot } from '../host/managers/systemd/host-verbs.ts';
import { hostPlaces } from '../host/managers/systemd/places.ts';
import { watchProbation } from '../trial/probation-watch.ts';
import { isInstalled } from './config.ts';
import { farewellMs, sayFarewell, within } from './life/farewell.ts';
import { createTidy } from './life/keep-tidy.ts';
import type { LifeParts, NodeLife, NodeParts, Place } from './life/parts.ts';
import { placeOfVoter } from './life/voter.ts';
import { watchSelf } from './life/watch-self.ts';
import { placeOfWorker, type WorkerParts } from './life/worker.ts';

export const createNodeLife = (parts: NodeParts): NodeLife => live(parts, placeOfVoter(parts));
export const createWorkerLife = (parts: WorkerParts): NodeLife => live(parts, placeOfWorker(parts));

function live(parts: LifeParts, place: Place): NodeLife {
  const { clock, logger } = parts;
  const { base, own, probationMs, diskReserveBytes: reserveBytes } = parts.config;
  const { updateEnded } = place;
  const tidy = createTidy({ base: own, clock, logger, reserveBytes, update: place.runningUpdate });
  let server: GrpcServer | null = null;
  return {
    run: async (signal) => {
      // Start the server first, so that a node that cannot reach its cluster still answers health checks.
      server = await parts.listen();
      parts.notifier.ready();
      void parts.certificates.run(signal);
      const self = watchSelf(parts, server, signal);
      const end = isInstalled(parts.config) ? { end: settleByRoot({ own, run: hostPlaces().run, clock }) } : {};
      const { isHealthy: healthy } = parts;
      void watchProbation({ base, clock, logger, probationMs, updateEnded, healthy, ...end }, signal);
      await tidy.purge();
      void tidy.run(signal);
      void parts.verifier.run(signal, place.stepDown);
      const taken = place.take(signal, tidy.hint);
      await aborted(signal);
      await within(clock, farewellMs, Promise.all([self, taken]));
    },
    shutDown: () => sayFarewell(parts, place, server),
  };
}

function aborted(signal: AbortSignal): Promise<void> {
  return new Promise((done) => {
    if (signal.aborted) done();
    signal.addEventListener('abort', () => done(), { once: true });
  });
}
