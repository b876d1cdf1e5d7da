"""The agents of federated learning: independent processes that communicate only through events on the bus.

These are the events of one round in their order. Each entry names the publisher, and the function that decides on the
event. Start there to follow a round through the code. ``fedbus.agents.core.schemas.events`` describes all events.

1.  ``run.started``: an operator creates a run.
    ``fedbus.starting.begin.start_run``
2.  ``images.labelled``: the labeller has labelled one user's examples. Each run has one such event per user.
    ``fedbus.agents.labeller.service.Labeller.handle``
3.  ``round.started``: an operator requests the first round, and the dispatcher each further one.
    ``fedbus.runs.steering.begin_round``, ``fedbus.agents.core.rounds.run_state.RunState.decide``
4.  ``round.planned``: the dispatcher selects users, and sets the quorum and the deadline.
    ``fedbus.agents.core.rounds.run_state.RunState._open_round``
5.  ``task.assigned``: the dispatcher creates a training task for each selected user.
    ``fedbus.agents.core.rounds.run_state.RunState._continue_round``
6.  ``update.submitted`` or ``update.rejected``: the gateway gave the task to a client, and has checked its update.
    ``fedbus.agents.core.client_protocol.upload_rules.validate_upload``
7.  ``round.closed``: the aggregator has enough updates and accepts no more.
    ``fedbus.agents.core.rounds.state.RoundState.decide``
8.  ``model.published``: the aggregator has combined the updates into the new global model.
    ``fedbus.agents.core.rounds.aggregation.RoundAggregation.made``
9.  ``model.evaluated``: the evaluator has measured the model on the test set.
    ``fedbus.agents.evaluator.service.Evaluator.handle``

The next round starts at step 3, without waiting for step 9. After the evaluation of the last round, the dispatcher
publishes ``run.finished``.

Between steps 5 and 7, a task travels to a browser, and its update into the round's sum:

a.  ``fedbus.agents.core.client_protocol.task_scheduler.TaskScheduler.choose`` selects a client. The gateway's core
    does no I/O, so it queues an *effect*. ``fedbus.agents.gateway.driver.core_driver.CoreDriver._start_effect``
    performs that, and sends the task over a WebSocket.
b.  ``browser_client/src/gateway/client.ts`` takes the task, and
    ``browser_client/src/training/worker_trainer.ts`` passes it to a Web Worker.
c.  There, ``browser_client/src/training/runner.ts`` gets the model and the examples, and
    ``browser_client/src/training/task.ts`` trains.
d.  ``browser_client/src/gateway/upload.ts`` sends the update to
    ``fedbus.agents.core.client_protocol.gateway_core.GatewayCore.frame_received``, which queues the effect
    ``fedbus.agents.core.client_protocol.effects.CommitUpdate``.
e.  ``fedbus.agents.gateway.driver.commit_pipeline.CommitPipeline.commit`` checks and stores the update, and publishes
    step 6.
f.  ``fedbus.agents.aggregator.service.Aggregator.decide`` fetches it, and passes it through the inherited
    ``fedbus.agents.runtime.driver.Driver.add_batch`` to ``fedbus.agents.core.rounds.round_sum.RoundSum.add_all``.

With secure aggregation, clients hide their updates under random masks. They encrypt each mask's seed, as a *seal*, for
a *helper*, which is a separate party. Step 4 waits until each helper has sent ``helper.joined``. After step 7, each
helper sends ``seals.checked``, and then the noisy sum of its masks with ``masks.summed``. The aggregator subtracts
these sums in step 8. The gateway publishes the three events, and
``fedbus.agents.core.rounds.helper_rules.HelperRun.decide`` decides on the last two.

``dispatcher``, ``aggregator``, ``evaluator``, ``labeller``, ``gateway``, ``client`` and ``helper`` are programs, which
run as separate processes. The code that makes their decisions is in ``fedbus.agents.core``, as functions and state
machines without I/O. The event stream and the object store hold the whole state of a run, so an agent that was killed
reads the events again and continues. Only a helper also needs its own folder, for its keys and a record of its sums.

``fedbus.agents.runtime.driver.Driver`` carries out the decisions of steps 3 to 5, 7 and 8, for live agents, simulations
and replays. A new phase of a round is an event, and a rule in ``RunState`` or ``RoundState``: ``decide`` returns the
event, and ``fold`` applies it. Other kinds of runs change single decisions, through the methods of
``fedbus.agents.core.rounds.kinds.Learning`` and ``fedbus.agents.core.rounds.kinds.Population``.
"""

if __name__ == "agents":
    # In the root of a checkout, Python also finds this folder by its own name, and would define each class twice.
    raise ModuleNotFoundError("agents is a part of fedbus: import fedbus.agents", name=__name__)
