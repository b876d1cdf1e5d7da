@echo off
rem Runs a site in the folder of this file, for the scheduled task in fedbus-site.xml.
rem The guide to both is manual\docs\sites\services.md in the folder of the installed package.
setlocal
rem Read the rest of this file as UTF-8, which Notepad writes.
chcp 65001 >nul

rem Put the address from your invitation, your data and any further options into this line.
set ARGUMENTS=site join https://fl.example --data "patients.csv"

rem Task Scheduler keeps no output, and does not restart a program that exits with an error. So this file does both.
rem A site waits for an absent coordinator without exiting. Repeated exits need a person, as after a revoked token.
set STARTS_LEFT=10
set PAUSE_SECONDS=30
set PYTHON=.venv\Scripts\python.exe
cd /d "%~dp0"

:start
echo Starting on %DATE% at %TIME% >>fedbus.log
%PYTHON% -P -m fedbus %ARGUMENTS% --token-file token.txt >>fedbus.log 2>&1
if %ERRORLEVEL% equ 0 exit /b 0
set /a STARTS_LEFT-=1
if %STARTS_LEFT% equ 0 goto give_up
rem The command "timeout" would fail without a keyboard.
%PYTHON% -c "import time; time.sleep(%PAUSE_SECONDS%)"
goto start

:give_up
echo Giving up. Correct the error above, and run the task again. >>fedbus.log
exit /b 1
