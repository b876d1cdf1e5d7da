/**
 * The English texts of `<fedbus-client>`. They are in groups, so that each script bundles only those that it shows.
 *
 * A website can replace any phrase by its key, so the keys are public, and package/words.json lists them. `{name}` is
 * a placeholder, and `count` selects between the plural forms `one` and `other`. The build reads this file, so it
 * imports nothing.
 */

/** What the element shows before anybody uses it. */
export const FRONT = {
  title: 'Try the model',
  question: 'It answers on your device. If it is wrong, you can teach it.',
  yourText: 'Your text',
  ask: 'Ask the model',
  choosePhoto: 'Choose a photo',
  start: 'Start',
  download: '{size} download',
  unavailable: 'Not available at the moment. This page keeps trying.',
  reload: 'A part of this page did not load. Please reload it.',
  localNetwork: 'Allow this page to reach your local network, in the browser’s settings for the site.',
};

/** Asking and correcting the shared model. */
export const CORRECTING = {
  loading: 'Loading the model…',
  working: 'One moment…',
  says: 'The model says',
  saysNow: 'The new model says',
  saidBefore: 'Before, it said {answer}.',
  guessing: 'The model is still guessing',
  unsure: 'The model is not sure',
  isRight: 'Is that right?',
  right: 'Right',
  wrong: 'Wrong',
  whatIsRight: 'What is the right answer?',
  search: 'Search {count} answers',
  noMatch: 'The model has no such answer.',
  yourAnswer: 'Your answer: {answer}',
  back: 'Back',
  change: 'Change',
  share: 'Share…',
  notShared: 'It is not used for training.',
  textCut: 'This text is too long. The model has not read its end.',
  learnsStart: 'The model learns only from the beginning of a long text.',
  kept: 'Kept in this browser, unless it clears its storage',
  keptInPage: 'Kept only while this page is open',
  sent: '✓ arrived',
  notSent: 'not arrived yet',
  takenOut: 'taken out',
  neverSent: 'not arrived',
  earlierCounts: 'Your earlier answer “{answer}” still counts.',
  askAgain: 'Ask the model again',
  delete: 'Delete',
  deleteOne: 'Delete {answer}',
  deleteAll: 'Delete all',
  askDelete: {
    one: 'Delete this answer from your browser? That does not take back what was sent.',
    other: 'Delete all {count} answers from your browser? That does not take back what was sent.',
  },
  yesDelete: 'Yes, delete',
  changeOne: 'Change {answer}',
  changeNote: 'A change does not take back what the model has learned.',
  saveAnswer: 'Save',
  pseudonym: 'To have your answers taken out of the model, tell this website your alias: {name}',
  version: 'Version {count}',
  learnedFrom: { one: 'Learned from {count} answer', other: 'Learned from {count} answers' },
  consentTitle: 'Share your answers?',
  agree: 'Agree',
  decline: 'No, thanks',
  details: 'Details',
  policy: 'Privacy policy',
};

/** For models that take the row of a table, or that estimate a number. */
export const FORMS = {
  numbers: 'Numbers with commas',
  otherChoice: 'other',
  rightValue: 'The right answer',
  teach: 'Teach the model',
};

/** What has become of the visitor's answers. */
export const STATUS = {
  sending: 'Sending. Keep this page open.',
  queued: 'Not sent yet: waiting for your turn. Keep this page open.',
  nextRound: 'Your newer answers are not sent yet. They wait for the next round, while this page is open.',
  offline: 'Not sent yet: the server does not answer. This page keeps trying.',
  arrived: { one: 'Thank you! Your answer has arrived.', other: 'Thank you! Your {count} answers have arrived.' },
  lost: 'Not all of your answers have arrived.',
  modelWaiting: {
    one: 'The next model is waiting for {count} more visitor.',
    other: 'The next model is waiting for {count} more visitors.',
  },
  modelDue: 'The next model is due by {time}.',
  modelDueIf: {
    one: 'The next model is due by {time}, if {count} more visitor takes part.',
    other: 'The next model is due by {time}, if {count} more visitors take part.',
  },
  modelComing: 'The next model is being made.',
  modelWithheld: 'The new model is not in use, because it has not passed this website’s test.',
  modelHere: 'The new model is here.',
  dropped: {
    one: 'This website has taken {count} of your answers out. It is sent again only if you give it again.',
    other: 'This website has taken {count} of your answers out. They are sent again only if you give them again.',
  },
  over: 'The training is over.',
  spent: 'This browser has taken part as often as it may.',
};

/**
 * The consent in a run with class sums. `{owner}` is who runs the website, and `{examples}` is one of the first three
 * words. Change this and the next two groups only together with docs/browsers/visitor_privacy.md.
 */
export const CONSENT = {
  texts: 'texts',
  photos: 'photos',
  entries: 'entries',
  consentSums:
    'Your device sends {owner} your answers, numbers that describe your {examples}, and technical data. ' +
    'Your {examples} can be reconstructed from these numbers, and perhaps from the public model. So use nothing private.',
  sendsTo: 'Your device sends to {server}:',
  sendsSums: 'your answers, and numbers that the model computes from your {examples}; each answer counts once',
  sendsCounts: 'how many {examples} you gave, and how many of them the model got wrong',
  sendsName: 'a random name for this browser, your network address and your type of browser',
  sendsDevice: 'how your device computes and how fast, when it does, and any failure',
  riskSums: 'The server stores these numbers with the random name. Whoever runs it can reconstruct your {examples}.',
  riskOthers:
    'Other visitors get each new model, which can reveal your {examples}. They see the counts and the data about ' +
    'your device under an alias, and the size and a fingerprint of what you sent, but not your address.',
  keeps:
    'This browser keeps your {examples} and answers until you delete them. It may delete them earlier, even when you ' +
    'leave this page. While it has them, it does not ask again, and may send on later visits. Deleting does not take ' +
    'back what was sent. The random name, the counts and a fingerprint of each sent answer can stay until this ' +
    'site’s data is cleared.',
};

/** The phrases of the consent that differ if a device trains, and sends a change of the weights. */
export const CONSENT_TO_TRAIN = {
  consentPlain:
    'Your device sends {owner} what the model learns from your {examples} and answers, and technical data. ' +
    'Your {examples} may be reconstructed from that, and perhaps from the public model. So use nothing private.',
  sendsChange:
    'what the model has learned from you, as a change of its numbers; each answer is used up to {uses} times',
  riskChange: 'Whoever runs that server may be able to reconstruct your {examples} and answers from the change.',
};

/** The phrases of the consent that differ if updates are masked, so that the server opens only their totals. */
export const CONSENT_WITH_MASKS = {
  consentMasked:
    'Your device sends {owner} technical data and, encrypted, your answers with numbers describing your {examples}. ' +
    'Only totals of at least {visitors} visitors are opened. They name nobody, but can still reveal your {examples}. ' +
    'Use nothing private.',
  consentNoise:
    'Your device sends {owner} technical data and, encrypted, what the model learns from your {examples} and ' +
    'answers. That is blurred in totals of at least {visitors} visitors, but may still reveal something. ' +
    'Use nothing private.',
  sendsEncrypted: 'how well the model did; this and the above are encrypted',
  riskKeys:
    'Whoever runs that server holds all keys. They can decrypt what you send, and perhaps reconstruct your ' +
    '{examples} and answers from it.',
  riskHelpers:
    'The server gets only totals of at least {visitors} visitors. Only together with the other holders of keys ' +
    '({helpers}) could it decrypt your part. This assumes that the page and the server do not cheat, and that the ' +
    'other visitors are real.',
  riskAlone:
    'No noise is added, and each possible answer has its own total. If nobody else in a round gives your answer, ' +
    'your {examples} can be reconstructed from that total, and perhaps from the public model. The total does ' +
    'not show who sent them, but their content might. A right guess can also be confirmed in a larger total.',
  noise: 'Random noise limits what totals reveal about you (ε = {epsilon}, δ = {delta}). A smaller ε is more private.',
  weakNoise:
    'The random noise is too weak for a formal promise (ε = {epsilon}, δ = {delta}). Totals may reveal your {examples}.',
  riskTiming:
    'Other visitors get each new model. They and the server see under an alias how, when and how long your device ' +
    'computed. That can show how many {examples} you gave or corrected.',
  roundLimit: 'This browser takes part in at most {rounds} of the rounds. Deleting does not reset that.',
};

/** What an error means for a visitor. */
export const ERRORS = {
  retry: 'Try again',
  errorPhoto: 'This browser cannot read “{file}”. Use JPEG or PNG.',
  errorExample: '{message}',
  errorStorage: 'This browser cannot store your answer. Allow it, or free some space.',
  errorServer: 'The server does not answer. Check your connection, or try again later.',
  errorClosed: 'The model takes no answers at the moment.',
  errorDevice: 'This browser or device cannot run the model.',
  errorCrash: 'This page has crashed while it ran the model. Open it in a new tab to try again.',
  errorSetup: 'This is not available on this page at the moment.',
  errorOther: 'Something went wrong.',
};

/** Lending a device to a run that trains on the server's examples. `{text}` is a part of the offer from offer.ts. */
export const JOINING = {
  title: 'Help to train a model',
  offer: '{text}',
  offerDownloads: '{text}',
  offerSendsTitle: 'What this page sends',
  offerSends: '{text}',
  offerRisksTitle: 'What is not protected',
  offerRisks: '{text}',
  takePart: 'Take part',
  takePartAgain: 'Take part again',
  showOffer: 'Show the offer again',
  pause: 'Pause',
  continue: 'Continue',
  stop: 'Stop',
  askingServer: 'Asking the server…',
  notBegun: 'The training has not begun. You will be asked when it does.',
  takingPart: 'You are taking part. Keep this page open.',
  declined: 'You do not take part. Your device does not train.',
  paused: 'Paused. Your device takes no new work.',
  stopped: 'You have stopped. Your device does not train.',
  finished: 'The training is over. Your device does not train.',
  connecting: 'Connecting',
  waitingForWork: 'Waiting for work',
  trainingRound: 'Training in round {count}',
  finishing: 'Finishing its work',
  contributed: { one: '{count} update contributed', other: '{count} updates contributed' },
  progress: 'Progress',
  ownPage: 'Take part on the server’s own page',
};

/** Teaching a model that stays in the page. */
export const TEACHING = {
  title: 'Teach a model',
  question: 'Give 10 or more examples of each class. They stay on your device.',
  testTitle: 'Test a model',
  load: 'Load the model',
  choosePhotos: 'Choose photos',
  drop: 'Or drop pictures here.',
  camera: 'Camera',
  record: 'Click or hold to record',
  removeFile: 'Remove {file}',
  removePicture: 'Remove this picture',
  undoRemove: 'Undo removal',
  examplesOf: 'Examples of {answer}',
  textLines: 'One example per line',
  numberLines: 'One example per line, as numbers with commas',
  train: 'Train',
  training: 'Training…',
  progress: 'Progress',
  loss: 'Loss {value} (lower is better)',
  cancel: 'Cancel',
  cancelling: 'Cancelling…',
  trained: 'Trained. Now test the model.',
  changed: 'The examples have changed. Train again to use them.',
  untrained: 'The model has not learned from your examples yet.',
  test: 'Test',
  testExample: 'Example to test',
  estimate: 'Estimate: {value}',
  save: 'Save the model',
  errorCamera: 'The camera is not available. Allow it for this page, or choose photos.',
  errorClasses: 'The model needs examples of at least two classes. Add some.',
};
