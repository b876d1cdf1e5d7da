"""Build the view of a run at three sites from events."""

from fedbus.agents.core.schemas.events import RoundStarted, UserEvaluated, UserJoined
from fedbus.agents.core.schemas.results import Score
from fedbus.runs.views.run import RunView
from tests.support.builders import ANY_REF, RUN, Stream, assigned, config, planned, run_started, submitted
from tests.vectors.view_case import closed, published

SITES = ("bern", "lyon", "oslo")


def joined(site, **fields):
    return UserJoined(run=RUN, user=site, **fields)


def scored(site, number, accuracy=0.5, **fields):
    score = Score(accuracy=accuracy, loss=1)
    return UserEvaluated(run=RUN, user=site, round=number, model=ANY_REF.sha256, **{"score": score} | fields)


class SiteRun:
    """Each method adds events to ``view``."""

    def __init__(self, quorum=1.0, **settings):
        self.view = RunView(RUN)
        self.stream = Stream()
        plain = config(rounds=5, fraction=quorum, deadline_s=45)
        self.add(run_started(plain.model_copy(update={"sites": SITES} | settings)))

    def add(self, *events):
        for event in events:
            self.view.fold(self.stream.add(event, after_s=1))

    def open(self, number):
        self.add(RoundStarted(run=RUN, round=number), planned(3, 3, round=number))
        self.add(*(assigned(site, round=number) for site in SITES))

    def submit(self, number, *sites):
        self.add(*(submitted(site, round=number) for site in sites))

    def publish(self, number):
        self.add(closed(self.view.sequence, round=number, accepted=3), published(number))
