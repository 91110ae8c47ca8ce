/** `adopted-start.js NAME` runs as root before each start of an adopted unit, in a unit of its own. */
import { runBeforeStart } from '../../systemd/programs/before-start.ts';
import { prepareAdoptedStart, withAdoption } from '../guard.ts';

runBeforeStart((guard, log) => prepareAdoptedStart(withAdoption(guard), log));
