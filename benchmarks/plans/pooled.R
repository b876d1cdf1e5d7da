# Compute a plan on the pooled rows, and print each figure as a line of JSON.
# Usage: Rscript pooled.R FOLDER < plan.json. R itself evaluates the plan's text, so pass only plans that you trust.
library(survival)
plan <- jsonlite::parse_json(file("stdin"), simplifyVector = TRUE)
LARGEST_ERROR <- 50  # A site with a larger standard error of its log odds ratio has no finite estimate.

# `row` selects a line of fedbus's table. `error` is the standard error in which a difference is measured.
emit <- function(table, row, values, error = NA) {
  figure <- list(table = table, row = row, values = lapply(values, as.numeric), error = unname(error))
  cat(jsonlite::toJSON(figure, auto_unbox = TRUE, digits = I(17), na = "null"), "\n")
}

emit_estimate <- function(table, row, value, error, freedom = Inf, prefix = "", has_test = TRUE) {
  reach <- qt(0.975, freedom) * error
  prefixed <- function(values) setNames(values, paste0(prefix, names(values)))
  values <- list(estimate = value, standard_error = error, ci_low = value - reach, ci_high = value + reach)
  emit(table, row, prefixed(values), error)
  if (has_test) emit(table, row, prefixed(list(p_value = 2 * pt(-abs(value / error), freedom))))
}

read_site <- function(file) {
  cbind(read.csv(file, colClasses = "character", na.strings = ""), site = sub(".csv$", "", basename(file)))
}

declared <- function(values, declaration) {
  values[values %in% declaration$missing] <- NA
  categories <- declaration$categories
  if (is.list(categories)) return(factor(values, names(categories), unlist(categories)))
  if (is.null(categories)) values else factor(values, categories)
}

value_of <- function(text, rows) eval(str2lang(text), rows)
selected <- function(rows, criterion) if (is.null(criterion)) rows else rows[which(value_of(criterion, rows)), ]
complete <- function(entry, rows) droplevels(rows[complete.cases(rows[all.vars(as.formula(entry$formula))]), ])
is_cox <- function(entry) is.null(entry$family)

fitted_model <- function(entry, formula, rows) {
  if (is_cox(entry)) {
    arguments <- list(update(formula, . ~ . + strata(site)), rows, model = TRUE, eps = 1e-11)
    if (!is.null(entry$cluster)) arguments$cluster <- rows[[entry$cluster]]
    return(do.call(coxph, arguments))
  }
  if (entry$family == "gaussian") return(lm(formula, rows))
  suppressWarnings(glm(formula, entry$family, rows, epsilon = 1e-12, maxit = 100))
}

covariance_of <- function(entry, model, rows) {
  if (is_cox(entry) || is.null(entry$cluster)) vcov(model) else sandwich::vcovCL(model, rows[[entry$cluster]])
}

freedom_of <- function(entry, model, rows) {
  if (!identical(entry$family, "gaussian")) return(Inf)
  if (is.null(entry$cluster)) model$df.residual else length(unique(rows[[entry$cluster]])) - 1
}

emit_coefficients <- function(name, entry, model, rows, prefix = "") {
  errors <- sqrt(diag(covariance_of(entry, model, rows)))
  columns <- names(errors)
  has_intercept <- prefix == "" && !any(startsWith(columns, "site"))
  for (column in columns[!startsWith(columns, "site") & (has_intercept | columns != "(Intercept)")]) {
    row <- list(model = name, name = column)
    emit_estimate("coefficients", row, coef(model)[column], errors[column], freedom_of(entry, model, rows), prefix)
  }
}

emit_tests <- function(name, entry, formula, model, rows, tested) {
  emit_test <- function(kind, subject, statistic, p_value) {
    row <- list(analysis = paste0("models.", name), kind = kind, subject = subject)
    emit("tests", row, list(statistic = statistic, p_value = p_value))
  }
  freedom <- freedom_of(entry, model, rows)
  covariance <- covariance_of(entry, model, rows)
  if (is_cox(entry)) {
    hazards <- cox.zph(model, transform = "identity")$table
    for (term in rownames(hazards)) emit_test("hazards", term, hazards[term, "chisq"], hazards[term, "p"])
  }
  wald <- suppressMessages(car:::Anova.default(model, vcov. = covariance, test.statistic = "Chisq"))
  for (term in tested) {
    ratio <- wald[term, "Chisq"] / wald[term, "Df"]
    statistic <- if (is.finite(freedom)) ratio else wald[term, "Chisq"]
    emit_test("term", term, statistic, pf(ratio, wald[term, "Df"], freedom, lower.tail = FALSE))
  }
  if ("site" %in% all.vars(formula) && is.null(entry$cluster)) {
    without <- fitted_model(entry, update(formula, . ~ . - site), rows)
    comparison <- rev(anova(without, model, test = if (is.finite(freedom)) "F" else "LRT")[2, ])
    emit_test("term", "site", comparison[[2]], comparison[[1]])
  }
}

emit_site_effects <- function(name, entry, formula, model, rows) {
  column <- grep(paste0("^", entry$by_site), names(coef(model)), value = TRUE)
  alone <- function(own) {
    # Unlike a factor, a constant column of the design matrix does not stop the fit.
    frame <- model.frame(update(formula, . ~ . - site), own)
    own$design <- model.matrix(terms(frame), frame)
    fit <- fitted_model(entry, update(formula, . ~ design - 1), own)
    index <- match(column, colnames(own$design))
    c(coef(fit)[[index]], sqrt(vcov(fit)[index, index]))
  }
  effects <- na.omit(t(sapply(split(rows, rows$site), alone)))
  if (entry$family != "gaussian") effects <- effects[effects[, 2] < LARGEST_ERROR, ]
  row <- list(model = name, name = column)
  for (site in rownames(effects)) {
    error <- effects[site, 2]
    emit("site_effects", c(row, site = site), list(estimate = effects[site, 1], standard_error = error), error)
  }
  common <- metafor::rma(effects[, 1], sei = effects[, 2], method = "EE")
  random <- metafor::rma(effects[, 1], sei = effects[, 2], method = "DL")
  emit_estimate("heterogeneity", row, common$b, common$se, prefix = "common_")
  emit_estimate("heterogeneity", row, random$b, random$se, prefix = "random_")
  emit("heterogeneity", row, with(random, list(sites = k, q = QE, p_value = QEp, i_squared = I2 / 100, tau_squared = tau2)))
}

emit_levels <- function(name, entry, formula, rows) {
  frame <- model.frame(formula, rows)
  outcome <- frame[[1]]
  events <- if (is_cox(entry)) outcome[, "status"] else if (is.factor(outcome)) as.numeric(outcome) - 1 else outcome
  for (variable in grep("^site$|^strata", names(frame)[-1], value = TRUE, invert = TRUE)) {
    if (is.numeric(frame[[variable]])) next
    by_level <- split(events, frame[[variable]], drop = TRUE)
    for (level in names(by_level)) {
      counts <- list(rows = length(by_level[[level]]))
      if (!identical(entry$family, "gaussian")) counts$events <- sum(by_level[[level]])
      emit("levels", list(model = name, name = paste0(variable, level)), counts)
    }
  }
}

emit_model <- function(name, entry, rows) {
  formula <- as.formula(entry$formula)
  model <- fitted_model(entry, formula, rows)
  emit_coefficients(name, entry, model, rows)
  emit_levels(name, entry, formula, rows)
  emit("models", list(model = name), list(rows = nrow(rows), log_likelihood = logLik(model), aic = AIC(model)))
  if (!is_cox(entry)) emit("models", list(model = name), list(deviance = deviance(model)))
  all_terms <- labels(terms(formula))
  tested <- grep("^site$|^strata", all_terms, value = TRUE, invert = TRUE)
  emit_tests(name, entry, formula, model, rows, tested)
  interactions <- grep(":", tested, value = TRUE)
  for (term in setdiff(tested, c(interactions, unlist(strsplit(interactions, ":"))))) {
    others <- setdiff(all_terms, term)
    if (length(others) == 0) next
    crude <- update(formula, paste(c(". ~ .", others), collapse = " - "))
    emit_coefficients(name, entry, fitted_model(entry, crude, rows), rows, "crude_")
  }
  if (!is.null(entry$by_site)) emit_site_effects(name, entry, formula, model, rows)
}

# `outcome` is censored at `until`. A median that is not reached before then must be empty.
emit_medians <- function(row, outcome, until) {
  survival <- unlist(quantile(survfit(outcome ~ 1, conf.type = "log-log"), 0.5))
  follow_up <- quantile(survfit(Surv(outcome[, "time"], 1 - outcome[, "status"]) ~ 1), 0.5, conf.int = FALSE)
  values <- list(median = survival[1], ci_low = survival[2], ci_high = survival[3], follow_up = follow_up)
  if (isTRUE(follow_up == until)) values <- modifyList(values, list(follow_up = NA, follow_up_from = until))
  emit("medians", row, values)
}

emit_curves <- function(name, entry, rows) {
  frame <- model.frame(as.formula(entry$formula), rows)
  until <- min(entry$until, Inf)
  time <- frame[[1]][, "time"]
  outcome <- Surv(pmin(time, until), frame[[1]][, "status"] & time <= until)
  arm <- as.factor(frame[[2]])
  analysis <- paste0("curves.", name)
  for (group in levels(arm)) {
    emit_medians(list(analysis = analysis, group = group), outcome[arm == group], until)
    curve <- summary(survfit(outcome[arm == group] ~ 1, conf.type = "log-log"))
    for (at in seq_along(curve$time)) {
      row <- list(analysis = analysis, group = group, time = curve$time[at])
      values <- with(curve, list(survival = surv, standard_error = std.err, ci_low = lower, ci_high = upper))
      emit("curves", row, lapply(values, `[`, at), curve$std.err[at])
      emit("curves", row, list(at_risk = curve$n.risk[at], events = curve$n.event[at]))
    }
  }
  tests <- list("log-rank" = outcome ~ arm, "log-rank, stratified by site" = outcome ~ arm + strata(site))
  for (test in names(tests)) {
    result <- survdiff(tests[[test]], rows)
    emit("tests", list(analysis = analysis, test = test), list(statistic = result$chisq, p_value = result$pvalue))
  }
}

emit_validation <- function(name, entry, rows) {
  formula <- as.formula(entry$formula)
  given <- unlist(entry$coefficients)
  rows$predictor <- round(drop(model.matrix(formula, rows)[, names(given)] %*% given), 12)
  emit_score <- function(score, value, variance) {
    row <- list(analysis = paste0("validations.", name), score = score)
    emit("validation", row, list(estimate = value, standard_error = sqrt(variance)), sqrt(drop(variance)))
  }
  pairs <- concordance(update(formula, . ~ predictor + strata(site)), rows, reverse = is_cox(entry))
  emit_score(if (is_cox(entry)) "concordance" else "auc", pairs$concordance, pairs$var)
  slope <- fitted_model(entry, update(formula, . ~ predictor), rows)
  emit_score("slope", coef(slope)["predictor"], vcov(slope)["predictor", "predictor"])
  if (is_cox(entry)) return()
  intercept <- fitted_model(entry, update(formula, . ~ offset(predictor)), rows)
  emit_score("intercept", coef(intercept), vcov(intercept))
  squares <- (slope$y - plogis(rows$predictor))^2
  emit_score("brier", mean(squares), var(squares) / nrow(rows))
}

emit_baseline <- function(entry, rows) {
  groups <- split(rows, value_of(entry$by, rows))
  for (group in names(groups)) for (column in entry$columns) {
    values <- na.omit(value_of(column, groups[[group]]))
    row <- list(variable = column, group = group)
    if (is.numeric(values)) emit("baseline", c(row, kind = "number"), list(mean = mean(values), deviation = sd(values)))
    for (level in levels(values)) {
      emit("baseline", c(row, level = level), list(rows = sum(values == level), percent = 100 * mean(values == level)))
    }
  }
}

files <- list.files(commandArgs(TRUE)[1], "csv$", full.names = TRUE)
rows <- type.convert(do.call(rbind, lapply(files, read_site)), as.is = FALSE)
# The largest site is the reference, because one without events would make the covariance singular.
rows$site <- relevel(rows$site, names(which.max(table(rows$site))))
for (name in names(plan$variables)) rows[[name]] <- declared(rows[[name]], plan$variables[[name]])
for (at in seq_along(plan$where)) {
  rows <- selected(rows, plan$where[[at]])
  emit("flow", list(criterion = c(names(plan$where)[at], plan$where[[at]])[1]), list(rows = nrow(rows)))
}
if (!is.null(plan$baseline)) emit_baseline(plan$baseline, rows)
sections <- list(models = emit_model, curves = emit_curves, validations = emit_validation)
for (section in names(sections)) for (name in names(plan[[section]])) {
  entry <- plan[[section]][[name]]
  sections[[section]](name, entry, complete(entry, selected(rows, entry$where)))
}
