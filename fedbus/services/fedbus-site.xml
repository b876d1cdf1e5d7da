<?xml version="1.0"?>
<Task version="1.2" xmlns="http://schemas.microsoft.com/windows/2004/02/mit/task">
  <RegistrationInfo>
    <Description>Runs fedbus-site.cmd whenever Windows starts.</Description>
  </RegistrationInfo>
  <Triggers>
    <BootTrigger>
      <Enabled>true</Enabled>
    </BootTrigger>
  </Triggers>
  <Principals>
    <!-- Name the account that approves studies. With S4U, it need not be logged on, and no password is stored.
         Windows asks for its password once, when an administrator imports the task. -->
    <Principal id="Operator">
      <UserId>ACCOUNT</UserId>
      <LogonType>S4U</LogonType>
      <RunLevel>LeastPrivilege</RunLevel>
    </Principal>
  </Principals>
  <!-- By default, Windows would stop the task on battery power, and after three days. -->
  <Settings>
    <MultipleInstancesPolicy>IgnoreNew</MultipleInstancesPolicy>
    <DisallowStartIfOnBatteries>false</DisallowStartIfOnBatteries>
    <StopIfGoingOnBatteries>false</StopIfGoingOnBatteries>
    <ExecutionTimeLimit>PT0S</ExecutionTimeLimit>
  </Settings>
  <Actions Context="Operator">
    <Exec>
      <Command>C:\fedbus-site\fedbus-site.cmd</Command>
    </Exec>
  </Actions>
</Task>
