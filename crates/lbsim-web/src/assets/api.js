// Sends requests to `lbsim ui` or, on the website, to the simulator inside the browser.
'use strict';

/** The token that `lbsim ui` requires. */
let token;

/** Whether this is the static website, where `engine.js` runs lbsim inside the browser. */
const isSite = typeof engine === 'function';

/** Sends a request to the API. Throws on errors, except for status 422, which callers display. */
async function callApi(path, body, signal) {
  const method = body === undefined ? 'GET' : 'POST';
  const headers = { 'x-lbsim-token': token };
  const response = await (isSite
    ? engine(path, body, signal)
    : fetch(path, { method, headers, body, signal }));
  if (!response.ok && response.status !== 422)
    throw new Error((await response.json()).errors[0].text);
  return response;
}

/** Returns the message for an error that `callApi` has thrown. */
const describeFailure = error =>
  !isSite && error instanceof TypeError
    ? '`lbsim ui` has stopped. You can still edit, save and copy the scenario.'
    : error.message;
